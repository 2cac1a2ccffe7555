package evbus

// #include <evbus.h>
import "C"

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"time"
)

// Flags tell PublishEvent where an event goes. They can be added.
type Flags int

const (
	LocalOnly Flags = C.EVBUS_LOCAL_ONLY // only to subscribers in this process
	RedisOnly Flags = C.EVBUS_REDIS_ONLY // only through Redis, also to subscribers in this process
	NoHistory Flags = C.EVBUS_NO_HISTORY // not kept in Redis
	Batch     Flags = C.EVBUS_BATCH      // with others of its type in one event "<type>.batch"
	FollowUp  Flags = C.EVBUS_FOLLOW_UP  // no backlog limit refuses it, as if a Group's job published it
)

// Publish publishes an event. It waits only while a full outbox or backlog drains. If one misses the event,
// the other receivers get it, and the error is ErrPartial.
// Data is encoded as JSON, except for nil (no data), []byte
// (binary data) and json.RawMessage (JSON already). While Redis is unreachable, the event is buffered and
// sent later: see Flush. JSON omits unexported fields, so convert an error or a bytes.Buffer to a string.
func (b *Bus) Publish(eventType string, data any) error {
	event, err := NewEvent(eventType, data)
	if err != nil {
		return err
	}
	return b.PublishEvent(event, 0)
}

// PublishEvent publishes an event with all that it has: attributes, a source, a time to live.
func (b *Bus) PublishEvent(event *Event, flags Flags) error {
	return b.PublishContext(context.Background(), event, flags)
}

// PublishContext is PublishEvent with a context for WithCorrelation and Trace.Publish. It also ends a wait for room.
// With the context of a running handler of a Group, Claim, Durable or Leader, the event is a follow-up, as are all that
// the handler's own goroutine publishes: the handled event's acknowledgement takes effect only when its follow-ups are
// safe.
func (b *Bus) PublishContext(ctx context.Context, event *Event, flags Flags) error {
	return b.send(ctx, event, func(raw *C.evbus_event, followsJob bool) error {
		if followsJob {
			flags |= FollowUp
		}
		return b.whenRoom(ctx, func() (retry bool, err error) {
			_, err = b.do(func(bus *C.evbus) C.int {
				result := C.evbus_publish_event(bus, raw, C.int(flags)|C.EVBUS_TRY)
				retry = awaitsRoom(result)
				return result
			})
			return retry, err
		})
	})
}

// awaitsRoom reports whether waiting can help the publish call that has just returned on this thread.
func awaitsRoom(result C.int) bool {
	if result != C.EVBUS_EFULL {
		return false
	}
	obstacle := C.evbus_last_obstacle(nil)
	return obstacle == C.EVBUS_OBSTACLE_PASSING || obstacle == C.EVBUS_OBSTACLE_OWN
}

// whenRoom repeats attempt for as long as it asks for that, or for up to publish.wait if that is set. The library
// cannot do the waiting: it recognizes a deadlock by the calling thread, which goroutines share.
func (b *Bus) whenRoom(ctx context.Context, attempt func() (retry bool, err error)) error {
	retry, err := attempt()
	if !retry {
		return err
	}
	for start := time.Now(); retry && (b.publishWait == 0 || time.Since(start) < b.publishWait); {
		select {
		case <-ctx.Done():
			return ended(ctx, "there was no room before the context's deadline")
		case <-time.After(2 * time.Millisecond):
			retry, err = attempt()
		}
	}
	return err
}

// settingDuration parses a duration that the library has accepted.
func settingDuration(value string) time.Duration {
	units := map[string]time.Duration{
		"": time.Millisecond, "ms": time.Millisecond, "s": time.Second, "m": time.Minute, "h": time.Hour,
		"d": 24 * time.Hour,
	}
	unit := strings.TrimLeft(value, "0123456789")
	number, _ := strconv.Atoi(strings.TrimSuffix(value, unit))
	return time.Duration(number) * units[strings.ToLower(strings.TrimSpace(unit))]
}

// settingIsOn parses a boolean that the library has accepted.
func settingIsOn(value string) bool {
	value = strings.ToLower(value)
	return value == "yes" || value == "on" || value == "true" || value == "1"
}

// send calls publish with the event in the library's form and tied to its input, unless ctx has ended.
func (b *Bus) send(ctx context.Context, event *Event, publish func(raw *C.evbus_event, followsJob bool) error) error {
	if ctx.Err() != nil {
		return ended(ctx, errDeadline.Message)
	}
	return b.trace.publishing(ctx, correlated(ctx, event), func(event *Event) error {
		raw, err := event.toC()
		if err != nil {
			return err
		}
		defer C.evbus_event_unref(raw)
		current := currentInput(ctx)
		if b.inherits {
			current.ids.passOn(event, raw)
		}
		for _, in := range [...]input{current, event.cause} { // the last unfinished one counts
			if err := in.handle.tie(raw); err != nil {
				return err
			}
		}
		return publish(raw, current.isJob || event.cause.isJob)
	})
}

// Outcome is what has become of a published event.
type Outcome int

const (
	OutcomeAcked   Outcome = C.EVBUS_ACKED      // Redis accepted it
	OutcomeLocal   Outcome = C.EVBUS_LOCAL_DONE // it did not need Redis
	OutcomeExpired Outcome = C.EVBUS_EXPIRED    // it waited longer than outbox.age or its TTL
	OutcomeEvicted Outcome = C.EVBUS_EVICTED    // the outbox was full
	OutcomeFailed  Outcome = C.EVBUS_FAILED     // Redis refused it, nobody got it, or the bus was closed first
	OutcomeUnknown Outcome = C.EVBUS_UNKNOWN    // Redis has not answered, and may have it or still get it
)

// Report is a delivery report: see "man 3 evbus_publish".
type Report struct {
	Outcome   Outcome // 0 if the event was not accepted, or the context ended first
	ID        string  // of the event
	Receivers int64   // the connections and groups that received it, or -1
	Duplicate bool    // the setting publish.dedup has dropped it; the outcome is OutcomeAcked
}

// PublishReport publishes an event and waits for its delivery report. If ctx ends after the event has
// found room, it is still sent. Without a deadline, the wait ends as that of Flush, with OutcomeUnknown.
// It also fails if the bus has no Redis, or if nothing has stored or received the event, unless flags or settings ask
// for a local or unstored event.
//
// On success, it sets event.Position, which is empty if the event is unstored, scheduled, batched or a duplicate.
// An event that came from Redis, or with a position, is not changed.
func (b *Bus) PublishReport(ctx context.Context, event *Event, flags Flags) (Report, error) {
	if _, hasDeadline := ctx.Deadline(); !hasDeadline {
		flags |= C.EVBUS_REPORT_TIMEOUT
	}
	var got answer
	err := b.send(ctx, event, func(raw *C.evbus_event, _ bool) error {
		return b.whenRoom(ctx, func() (retry bool, err error) {
			got, err = b.ask(ctx, func(queue *C.evbus_queue, tag C.int64_t) C.int {
				result := C.evbus_queue_publish(queue, raw, C.int(flags)|C.EVBUS_TRY|C.EVBUS_CONFIRM, tag)
				retry = awaitsRoom(result)
				return result
			})
			return retry, err
		})
	})
	if len(got.events) == 0 {
		return Report{Receivers: -1}, err
	}
	if err == nil {
		event.setPosition(got.events[0].Position)
	}
	report := Report{Outcome: Outcome(got.result), ID: got.events[0].ID, Receivers: got.receivers}
	if got.receivers == C.EVBUS_DUPLICATE {
		report.Receivers, report.Duplicate = 0, true
	}
	return report, err
}

// Flush waits until Redis has all that was published, and returns an error if some of it was dropped.
// If ctx has no deadline, it fails with ErrTimeout after 60 seconds, unless outbox.age or outbox.file is set.
// The events then stay in the outbox.
func (b *Bus) Flush(ctx context.Context) error {
	_, hasDeadline := ctx.Deadline()
	for {
		_, err := b.ask(ctx, func(queue *C.evbus_queue, tag C.int64_t) C.int {
			return C.evbus_queue_flush(queue, tag)
		})
		if !hasDeadline || ctx.Err() != nil || !errors.Is(err, ErrTimeout) {
			return err
		}
	}
}

// Request publishes an event and waits for a reply, until ctx ends or for the setting request.timeout.
// A deadline counts as at most one day away.
// Its errors are ErrNoResponder, ErrRemote with the responder's message, ErrTimeout and others.
func (b *Bus) Request(ctx context.Context, eventType string, data any) (*Event, error) {
	event, err := NewEvent(eventType, data)
	if err != nil {
		return nil, err
	}
	return b.RequestEvent(ctx, event)
}

// RequestEvent is Request for an event with attributes and more.
func (b *Bus) RequestEvent(ctx context.Context, event *Event) (*Event, error) {
	var reply answer
	err := b.send(ctx, event, func(raw *C.evbus_event, _ bool) (err error) {
		var options *C.char
		if deadline, ok := ctx.Deadline(); ok {
			left := time.Until(deadline)
			if left <= 0 { // the context's timer has not fired yet
				return errDeadline
			}
			options = text("timeout=" + durationOption(atMost(left, longestRequest)))
		}
		reply, err = b.ask(ctx, func(queue *C.evbus_queue, tag C.int64_t) C.int {
			return C.evbus_queue_request(queue, raw, options, tag)
		})
		return err
	})
	if err != nil {
		return nil, err
	}
	return reply.events[0], nil
}
