package evbus

// #include <evbus.h>
import "C"

import (
	"errors"
	"runtime"
	"strings"
	"sync"
	"time"
)

// handle refers to the library's event while that can be completed, answered or, as a dead letter, retried.
type handle struct {
	// fixed after init
	bus          *Bus
	isOwner      bool // raw is its own reference, not a batch's
	isLetter     bool // raw stays until the handle is collected
	isRequest    bool
	isCompleting bool // the event needs a completion

	timeout *timeoutContext // of its handler, or nil; set before that starts

	mu         sync.Mutex
	raw        *C.evbus_event // nil when it is no longer needed
	timer      *time.Timer    // the Timeout of a job from a channel, or nil
	isAnswered bool
	isComplete bool
	isReturned bool
	isFailed   bool
}

// own makes the handle release its reference, at the latest when the program has forgotten the event.
func (h *handle) own() *handle {
	h.isOwner = true
	runtime.SetFinalizer(h, func(h *handle) {
		if h.isCompleting && !h.isComplete {
			logf(LogWarning, "an event of type %s was received from a channel but not completed: call Ack or Nack",
				C.GoString(C.evbus_event_type(h.raw)))
		}
		C.evbus_event_unref(h.raw)
	})
	return h
}

// releaseIfDone needs the lock.
func (h *handle) releaseIfDone() {
	if h.isLetter || h.isRequest && !h.isAnswered || h.isCompleting && !h.isComplete {
		return
	}
	if h.isOwner && h.raw != nil {
		runtime.SetFinalizer(h, nil)
		C.evbus_event_unref(h.raw)
	}
	h.raw = nil
}

// ack acknowledges the event unless it is completed. A failure means that the library has taken the event
// back, and has logged why.
func (h *handle) ack() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.isComplete {
		C.evbus_event_ack(h.raw)
		h.isComplete = true
		h.releaseIfDone()
	}
}

// leaveToBatch ends the program's chance to complete the event, and reports whether it has returned or failed it.
func (h *handle) leaveToBatch() (isReturned, isFailed bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.isComplete = true
	h.releaseIfDone()
	return h.isReturned, h.isFailed
}

// tie makes the outgoing event a follow-up of the handle's event, if that is an unfinished input. h may be nil.
func (h *handle) tie(outgoing *C.evbus_event) error {
	if h == nil {
		return nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.raw == nil {
		return nil
	}
	_, err := call(func() C.int { return C.evbus_event_set_input(outgoing, h.raw) })
	return err
}

func (h *handle) isLastAttempt() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.raw != nil && C.evbus_event_is_last_attempt(h.raw) == 1
}

func (e *Event) label() string { return e.Type + " " + e.ID }

func (e *Event) isLetter() bool { return strings.HasSuffix(e.Type, ".dead") }

func (e *Event) isExpired() bool { return !e.Deadline.IsZero() && now().After(e.Deadline) }

// now returns the library's time, which a test store advances. Parsing an envelope generates it.
func now() time.Time {
	raw, err := fromJSON([]byte(`{"type":"clock"}`))
	if err != nil {
		return time.Now()
	}
	defer C.evbus_event_unref(raw)
	return time.UnixMicro(int64(C.evbus_event_time_us(raw)))
}

// IsRequest reports whether the event is a request, which Reply or Refuse answers.
func (e *Event) IsRequest() bool { return e.handle != nil && e.handle.isRequest }

func (e *Event) complete(f func(*handle) C.int) error {
	h := e.handle
	if h == nil || !h.isCompleting {
		return &Error{ErrInvalid, e.label() + " needs no acknowledgement"}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.isComplete {
		return &Error{ErrNotFound, e.label() + " was completed before"}
	}
	_, err := call(func() C.int { return f(h) })
	if errors.Is(err, ErrInvalid) {
		return err
	}
	if err == nil && h.timeout != nil {
		h.timeout.lift()
	}
	if h.timer != nil {
		h.timer.Stop()
		h.timer = nil // it refers to the handle, whose finalizer a cycle would block
	}
	h.isComplete = true
	h.releaseIfDone()
	return err
}

// Ack completes the event: it was handled. Only the first of Ack, Nack, Fail, Reject, Return and Postpone
// counts. A handler need not call any of them.
func (e *Event) Ack() error {
	return e.complete(func(h *handle) C.int { return C.evbus_event_ack(h.raw) })
}

// Nack completes the event as failed. A Group redelivers it after the delay, or after the usual one (setting
// group.retry.delay) if that is negative. A Claim, Durable or Leader subscription tries again.
// An event of a Group that is forgotten without Ack and Nack has failed, too, when the garbage collector finds it.
func (e *Event) Nack(delay time.Duration) error {
	if err := checkDelay("Nack", delay); err != nil {
		return err
	}
	return e.complete(func(h *handle) C.int {
		h.isFailed = true
		return C.evbus_event_nack(h.raw, shortMillis(delay))
	})
}

// Fail is Nack with a reason for the dead letter.
func (e *Event) Fail(delay time.Duration, reason string) error {
	if err := checkDelay("Fail", delay); err != nil {
		return err
	}
	return e.complete(func(h *handle) C.int {
		h.isFailed = true
		return C.evbus_event_fail(h.raw, shortMillis(delay), text(printable(reason)))
	})
}

// Reject is Fail without retries: a Group makes the event a dead letter now.
func (e *Event) Reject(reason string) error {
	return e.complete(func(h *handle) C.int { return C.evbus_event_reject(h.raw, text(printable(reason))) })
}

// Return gives the event back as if it had not been delivered. It costs no attempt, and comes again.
func (e *Event) Return() error {
	return e.complete(func(h *handle) C.int {
		h.isReturned = true
		return C.evbus_event_return(h.raw)
	})
}

// Postpone redelivers a Group's job after the delay. It has not failed, and costs no attempt. For other events, and
// for a delay that is negative or above 24.8 days, the error is ErrInvalid and the event is not completed.
func (e *Event) Postpone(delay time.Duration) error {
	if err := checkDelay("Postpone", delay); err != nil {
		return err
	}
	return e.complete(func(h *handle) C.int { return C.evbus_event_postpone(h.raw, shortMillis(delay)) })
}

// printable makes any error text acceptable to the library.
func printable(reason string) string {
	return strings.ToValidUTF8(strings.ReplaceAll(reason, "\x00", `\x00`), "?")
}

func (e *Event) answer(f func(bus *C.evbus, request *C.evbus_event) C.int) error {
	if !e.IsRequest() {
		return &Error{ErrInvalid, e.label() + " is not a request"}
	}
	h := e.handle
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.isAnswered {
		return &Error{ErrNotFound, e.label() + " was answered before"}
	}
	_, err := h.bus.do(func(bus *C.evbus) C.int { return f(bus, h.raw) })
	h.isAnswered = err == nil
	h.releaseIfDone()
	return err
}

// Reply answers a request, in its handler or later. Data is that of Publish.
func (e *Event) Reply(data any) error {
	reply, err := NewEvent(e.Type, data)
	if err != nil {
		return err
	}
	return e.ReplyEvent(reply)
}

// ReplyEvent is Reply for an event with attributes and more.
func (e *Event) ReplyEvent(reply *Event) error {
	raw, err := reply.toC()
	if err != nil {
		return err
	}
	defer C.evbus_event_unref(raw)
	return e.answer(func(bus *C.evbus, request *C.evbus_event) C.int { return C.evbus_reply(bus, request, raw) })
}

// Refuse answers a request with an error, ErrRemote with this message.
func (e *Event) Refuse(message string) error {
	if err := check(message); err != nil {
		return err
	}
	return e.answer(func(bus *C.evbus, request *C.evbus_event) C.int {
		return C.evbus_reply_error(bus, request, text(message))
	})
}
