//go:build cgo

package evbus

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"evbus/internal/calls"
)

// Handle calls the handler with each event whose type matches the pattern (see Subscribe) until ctx ends or
// the bus is closed, and returns at once. The handler's result completes the event:
//
//   - nil acknowledges it.
//   - An error fails it (see Event.Fail). The error is logged. A request is refused with its text if the
//     pattern is an exact type and, in a Group, no retry follows: see "man 7 evbus_languages".
//   - An error after ctx has ended, closing has timed out or leadership was lost returns it, so the next
//     process gets it and no attempt is counted. To count one regardless, call Event.Fail.
//   - A panic is recovered and counts as an error. With both Durable and Claim, where that could skip
//     the event, it is not recovered.
//
// The handler's context ends with ctx, at the Timeout of a job that is not completed, when a Leader loses its lease
// or gets a new fencing token, and when the time limit of Close or CloseWithin expires. Until then, closing lets the
// handler finish. The context outlives the subscription, for the goroutines that the handler has started. If its Done
// method was called, it therefore stays in memory until ctx ends: give a short-lived subscription its own ctx.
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
	if o.has("group") && !o.has("handler") { // the library refuses a second one in the group
		o["handler"] = fmt.Sprintf("%p", handler)
	}
	c := &consumer{
		Subscription: b.newSubscription(ctx, o), handler: handler, timeout: o.duration("timeout"),
		hasCheckpoint: o.has("durable", "leader"), isLeader: o.has("leader"), isPlain: !o.needAck(),
		hasInputs:  o.has("group", "claim", "durable", "leader"),
		isObserver: strings.ContainsAny(pattern, "*>") || strings.HasPrefix(pattern, "glob:"),
	}
	c.work = newWorkContext(ctx)
	run := c.runConcurrently
	if o.isSequential() {
		run = c.runInOrder
	}
	if err := c.start(pattern, run); err != nil {
		c.work.cancel()
		return nil, err
	}
	go c.abandonWithBus()
	return c.Subscription, nil
}

type consumer struct {
	*Subscription
	handler       func(context.Context, *Event) error
	timeout       time.Duration // 0: none
	hasCheckpoint bool
	hasInputs     bool // acknowledgements wait for follow-ups
	isLeader      bool
	isPlain       bool
	isObserver    bool // it has a pattern, so its failures refuse no requests

	work *workContext
	term term
}

func (c *consumer) abandonWithBus() {
	select {
	case <-c.bus.abandoned:
		c.work.cancel()
	case <-c.done:
		c.work.detach()
	}
}

// isCancelled reports whether the program's context has ended, or closing no longer waits for handlers.
func (c *consumer) isCancelled() bool { return isClosed(c.ctx.Done()) || isClosed(c.bus.abandoned) }

// mustStop reports whether no more handlers may start. Events that Redis keeps do not delay closing.
func (c *consumer) mustStop() bool {
	return c.isCancelled() || c.hasCheckpoint && isClosed(c.bus.closing)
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
		if isReturned, isFailed := h.leaveToBatch(); isReturned || isFailed && c.hasCheckpoint { // keeps the order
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

// track makes a handler call known to the stores of evbustest.
func track(h *handle) *calls.Call {
	timeout := h.timeout
	return calls.Begin(&calls.Call{
		IsCompleted: func() bool {
			h.mu.Lock()
			defer h.mu.Unlock()
			return h.isComplete
		},
		Advance: func(d time.Duration) bool { return timeout != nil && timeout.advance(d) },
	})
}

// call calls the handler, and completes the event unless the handler succeeds.
func (c *consumer) call(event *Event) {
	if c.isPlain {
		atomic.AddInt32(&c.bus.plainCalls, 1)
		defer atomic.AddInt32(&c.bus.plainCalls, -1)
	}
	// The handler may change the event, so its identity is kept for the completion.
	same := Event{Type: event.Type, ID: event.ID, handle: event.handle}
	in := event.input()
	if c.bus.inherits {
		in.ids = event.causeIDs()
	}
	tenure, err := c.work, errGoexit
	if c.isLeader {
		tenure = c.termOf(event.FencingToken())
	}
	var ctx context.Context = tenure
	if c.timeout > 0 {
		timeout := newTimeoutContext(tenure.inner, c.timeout) // it ends before tenure is detached
		defer timeout.end()
		ctx, event.handle.timeout = timeout, timeout
	}
	if calls.Stores.Load() > 0 {
		defer track(event.handle).End()
	}
	var traced func(error)
	defer func() {
		if err == errGoexit && c.hasCheckpoint && c.options.has("claim") { // a panic is not recovered
			if isPanicking() { // an event that is returned after the note would not count
				_ = same.Return()
				c.bus.noteCrash()
			}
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
			c.fail(tenure, &same, err, stack)
		}
	}()
	ctx = &handlerContext{ctx, event.Correlation}
	if hook := c.bus.trace.Handle; hook != nil {
		ctx, traced = hook(ctx, event)
	}
	if c.hasInputs || c.bus.inherits {
		err = handleInput(ctx, in, event, c.handler)
	} else {
		err = c.handler(ctx, event)
	}
}

// fail completes the event of a failed handler. tenure is the handler's context without the Timeout.
func (c *consumer) fail(tenure context.Context, event *Event, err error, stack string) {
	reason := printable(fmt.Sprint(err))
	// Any error counts as giving up, because not every library wraps the context's error. The next leader
	// would not get a request.
	isDeposed := tenure.Err() != nil && !event.IsRequest()
	if stack != "" || !c.isCancelled() && !isDeposed {
		if c.refuse(event, reason) && c.options.has("claim") { // only an acknowledgement ends its retries
			_ = event.Ack()
		}
		logf(LogError, "the handler of %s has failed: %s%s", event.label(), reason, stack)
		_ = event.Fail(-1, reason)
		return
	}
	if !errors.Is(err, context.Canceled) && !errors.Is(err, c.ctx.Err()) {
		logf(LogWarning, "the handler of %s has given up after its context ended: %s", event.label(), reason)
	}
	if c.isCancelled() {
		c.stop()
	}
	if c.options.has("group", "claim") { // first, because another process then runs the request
		_ = event.Return()
	}
	c.refuse(event, reason)
	_ = event.Return()
}

// refuse refuses a request, unless the handler only observes it or a group runs it again. It reports whether it has.
func (c *consumer) refuse(event *Event, reason string) bool {
	return event.IsRequest() && !c.isObserver && event.handle.isLastAttempt() && event.Refuse(reason) == nil
}
