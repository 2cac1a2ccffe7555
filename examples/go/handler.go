package evbus

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"sync/atomic"
)

// Handle calls the handler with each event whose type matches the pattern (see Subscribe) until ctx ends or
// the bus is closed, and returns at once. The handler's result completes the event:
//
//   - nil acknowledges it.
//   - An error fails it (see Event.Fail). The error is logged, and a request is refused with its text.
//   - An error after ctx has ended returns it, so the next process gets it and no attempt is counted. To
//     count one regardless, call Event.Fail.
//   - A panic is recovered and counts as an error. With Durable or Leader, where that would skip the event,
//     it is not recovered.
func (b *Bus) Handle(ctx context.Context, pattern string, handler func(context.Context, *Event) error,
	opts ...Option) error {
	_, err := b.Consume(ctx, pattern, handler, opts...)
	return err
}

// Consume is Handle, and also returns the subscription.
func (b *Bus) Consume(ctx context.Context, pattern string, handler func(context.Context, *Event) error,
	opts ...Option) (*Subscription, error) {
	o, err := newOptions(opts)
	if err != nil {
		return nil, err
	}
	if handler == nil {
		return nil, &Error{ErrInvalid, "the handler is nil"}
	}
	o.forHandler()
	c := &consumer{b.newSubscription(ctx, o), handler, o.has("durable", "leader"), !o.needAck()}
	run := c.runConcurrently
	if o.isSequential() {
		run = c.runInOrder
	}
	if err := c.start(pattern, run); err != nil {
		return nil, err
	}
	return c.Subscription, nil
}

type consumer struct {
	*Subscription
	handler       func(context.Context, *Event) error
	hasCheckpoint bool
	isPlain       bool
}

// mustStop reports whether no more handlers may start. Events that Redis keeps do not delay closing.
func (c *consumer) mustStop() bool {
	return isClosed(c.ctx.Done()) || c.hasCheckpoint && isClosed(c.bus.closing)
}

func (c *consumer) runInOrder() {
	for c.next(batchSize) {
		c.queue.giveBack(c.handleBatch())
		c.queue.finish()
	}
}

// handleBatch returns the number of events that it has started.
func (c *consumer) handleBatch() int {
	for i := 0; i < c.queue.count; i++ {
		if c.mustStop() {
			c.stop()
			return i
		}
		event := c.receive(i, withBatch)
		h := event.handle
		if i > 0 && event.isExpired() {
			c.dropExpired(event)
			h.leaveToBatch()
			continue
		}
		c.call(event)
		if c.hasCheckpoint { // now, in case a later handler of the batch never returns
			h.ack()
		}
		if h.leaveToBatch() {
			return i + 1
		}
	}
	return c.queue.count
}

// dropExpired returns a request that has expired in the batch, so that the library drops and counts it. While the
// bus closes, that would end the subscription and lose its backlog.
func (c *consumer) dropExpired(request *Event) {
	c.bus.mu.RLock()
	defer c.bus.mu.RUnlock()
	if !isClosed(c.bus.closing) {
		_ = request.Return()
	}
}

// runConcurrently starts a goroutine for each event. The library limits their number and keeps keys in order.
func (c *consumer) runConcurrently() {
	var running sync.WaitGroup
	defer running.Wait()
	for c.next(batchSize) {
		running.Add(c.queue.count)
		for i := 0; i < c.queue.count; i++ {
			go func(event *Event) {
				defer running.Done()
				if c.mustStop() {
					c.stop()
					_ = event.Return()
					return
				}
				h := event.handle
				c.call(event)
				h.ack()
			}(c.receive(i, byHolder))
		}
		c.queue.finish()
	}
}

var errGoexit = errors.New("the handler has ended its goroutine")

// call calls the handler, and completes the event unless the handler succeeds.
func (c *consumer) call(event *Event) {
	if c.isPlain {
		atomic.AddInt32(&c.bus.plainCalls, 1)
		defer atomic.AddInt32(&c.bus.plainCalls, -1)
	}
	// The handler may change the event, so its identity is kept for the completion.
	same := Event{Type: event.Type, ID: event.ID, handle: event.handle}
	ctx, err := c.ctx, errGoexit
	var traced func(error)
	defer func() {
		if err == errGoexit && c.hasCheckpoint { // a panic goes on
			c.stop()
			_ = same.Return()
			return
		}
		var stack string
		if cause := recover(); cause != nil {
			err, stack = fmt.Errorf("panic: %v", cause), "\n"+string(debug.Stack())
		}
		if traced != nil {
			traced(err)
		}
		if err != nil {
			c.fail(&same, err, stack)
		}
	}()
	if hook := c.bus.trace.Handle; hook != nil {
		ctx, traced = hook(ctx, event)
	}
	err = c.handler(ctx, event)
}

func (c *consumer) fail(event *Event, err error, stack string) {
	reason := printable(fmt.Sprint(err))
	if event.IsRequest() {
		_ = event.Refuse(reason)
	}
	// Any error counts as giving up, because not every library wraps the context's error.
	if c.ctx.Err() != nil && stack == "" {
		if !errors.Is(err, c.ctx.Err()) {
			logf(LogWarning, "the handler of %s has given up after its context ended: %s", event.label(), reason)
		}
		c.stop()
		_ = event.Return()
		return
	}
	logf(LogError, "the handler of %s has failed: %s%s", event.label(), reason, stack)
	_ = event.Fail(-1, reason)
}
