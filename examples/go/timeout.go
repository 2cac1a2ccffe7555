//go:build cgo

package evbus

import (
	"context"
	"sync"
	"time"
)

// timeoutContext is the context of a handler with a Timeout. It behaves like that of context.WithTimeout, except
// that its deadline can be lifted: the timeout does not apply to a job that is already completed.
type timeoutContext struct {
	// fixed after init
	parent context.Context
	inner  context.Context
	cancel context.CancelFunc

	mu       sync.Mutex
	deadline time.Time
	timer    *time.Timer     // nil: only the parent's deadline applies
	expired  context.Context // set if the timeout has ended it
}

func newTimeoutContext(parent context.Context, timeout time.Duration) *timeoutContext {
	c := &timeoutContext{parent: parent, deadline: time.Now().Add(timeout)}
	c.inner, c.cancel = context.WithCancel(parent)
	c.mu.Lock()
	defer c.mu.Unlock()
	if earlier, ok := parent.Deadline(); !ok || earlier.After(c.deadline) {
		c.timer = time.AfterFunc(timeout, c.expire)
	}
	return c
}

func (c *timeoutContext) expire() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.timer == nil || c.inner.Err() != nil {
		return
	}
	expired, release := context.WithDeadline(c.parent, c.deadline)
	defer release()
	c.expired = expired
	c.cancel()
}

// advance counts simulated time towards the deadline, and reports whether that has ended the context.
func (c *timeoutContext) advance(d time.Duration) bool {
	const slack = 10 * time.Millisecond // by which the library's timeout may precede this one
	c.mu.Lock()
	c.deadline = c.deadline.Add(-d)
	isDue := c.timer != nil && c.inner.Err() == nil && time.Until(c.deadline) < slack
	if isDue {
		c.deadline = c.deadline.Add(-slack)
	}
	c.mu.Unlock()
	if isDue {
		c.expire()
	}
	return isDue
}

// lift removes the deadline, unless it has passed.
func (c *timeoutContext) lift() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.timer != nil && c.timer.Stop() {
		c.timer = nil
	}
}

// end cancels the context when its handler has returned.
func (c *timeoutContext) end() {
	c.lift()
	c.cancel()
}

// ended returns the standard context that holds the error and its cause, or nil while there is none.
func (c *timeoutContext) ended() context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.expired == nil && c.inner.Err() != nil {
		return c.inner
	}
	return c.expired
}

func (c *timeoutContext) Deadline() (time.Time, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.timer == nil {
		return c.parent.Deadline()
	}
	return c.deadline, true
}

func (c *timeoutContext) Done() <-chan struct{} { return c.inner.Done() }

func (c *timeoutContext) Err() error {
	if ended := c.ended(); ended != nil {
		return ended.Err()
	}
	return nil
}

// Value hides inner while it is live. Derived contexts would attach to it, and report a timeout as Canceled.
func (c *timeoutContext) Value(key any) any {
	if ended := c.ended(); ended != nil {
		return ended.Value(key)
	}
	return c.parent.Value(key)
}
