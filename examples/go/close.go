package evbus

// #include <evbus.h>
import "C"

import (
	"runtime"
	"sync/atomic"
	"time"
)

const (
	closeStep    = 5 * time.Second // the longest wait of Close without progress
	closeLimit   = 3 * closeStep   // a step each for jobs, Redis and other handlers
	closeReserve = time.Second     // to return unfinished events and release leases afterwards
)

// Close shuts the bus down gracefully. It waits for handlers, which can still publish and reply, and until
// Redis has acknowledged what was published. A handler must not call Close, which waits for it. Close does not
// wait for the reader of a plain channel, which can still receive its backlog but can no longer publish; use Handle.
//
// Close gives up after five seconds in which no handler has finished and Redis has acknowledged nothing, or
// ten while a handler runs whose event cannot be redelivered. It waits at most 15 seconds in all, and one
// more to clean up. When it gives up, it cancels the context of the handlers that still run, and its error
// says what it was waiting for. It also fails for dropped events that Flush has not reported.
//
// If a panic runs Close as a deferred call, a Durable or Leader with an unfinished event counts a crash: see
// "man 3 evbus_note_crash".
func (b *Bus) Close() error {
	return b.close(func() error {
		start := time.Now()
		b.drain()
		err := b.closeRaw(closeReserve)
		if failure, ok := err.(*Error); ok {
			failure.Message = withElapsed(failure.Message, closeReserve.Milliseconds(), start)
		}
		return err
	})
}

// CloseWithin is Close with one timeout for everything, or none if it is -1: see "man 3 evbus_close". Any other
// negative timeout has passed.
func (b *Bus) CloseWithin(timeout time.Duration) error {
	if timeout < -1 {
		timeout = 0
	}
	return b.close(func() error { return b.closeRaw(timeout) })
}

func (b *Bus) close(shutDown func() error) (err error) {
	b.closeOnce.Do(func() {
		runtime.SetFinalizer(b, nil)
		if isPanicking() {
			b.noteCrash()
		}
		b.mu.Lock()
		close(b.closing)
		b.mu.Unlock()
		if err = shutDown(); err != nil {
			close(b.abandoned)
		}
		b.free()
	})
	return err
}

// drain starts closing, and waits until the bus is closed or makes no progress.
func (b *Bus) drain() {
	// The first call gives durable subscriptions and leaders their deadline. The second waits for handlers.
	first, _ := b.answers.expect()
	C.evbus_queue_close_bus(b.answers.raw, C.int(closeLimit.Milliseconds()), first)
	tag, closed := b.answers.expect()
	if C.evbus_queue_close_bus(b.answers.raw, -1, tag) < 0 {
		return
	}
	ticker := time.NewTicker(50 * time.Millisecond)
	defer ticker.Stop()
	start := time.Now()
	last, since, patience := b.progress(), start, closeStep
	for time.Since(since) < patience && time.Since(start) < closeLimit {
		select {
		case <-closed:
			return
		case <-ticker.C:
		}
		if atomic.LoadInt32(&b.plainCalls) > 0 {
			patience = 2 * closeStep
		}
		if now := b.progress(); now != last {
			last, since, patience = now, time.Now(), closeStep
		}
	}
}

// progress grows when a handler finishes or Redis acknowledges something.
func (b *Bus) progress() (sum C.int64_t) {
	for _, name := range []string{"handled", "failed", "acked", "group_acks"} {
		sum += C.evbus_stat(b.raw, text(name))
	}
	return sum
}

// closeRaw closes the library's bus, or replaces its timeout if it is closing, and waits for the handlers.
func (b *Bus) closeRaw(timeout time.Duration) error {
	var expired <-chan time.Time
	if timeout >= 0 {
		timer := time.NewTimer(timeout)
		defer timer.Stop()
		expired = timer.C
	}
	_, err := call(func() C.int { return C.evbus_close(b.raw, shortMillis(timeout)) })
	if err != nil && C.evbus_mode(b.raw) != C.EVBUS_MODE_CLOSED {
		return err
	}
	ended := make(chan struct{})
	go func() { b.handlers.Wait(); close(ended) }()
	select {
	case <-ended:
		return err // nil, or the events that were lost
	case <-expired:
		return &Error{ErrTimeout, "the bus is closed, but a handler still runs"}
	}
}
