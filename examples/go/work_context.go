//go:build cgo

package evbus

import (
	"context"
	"sync/atomic"
)

// workContext is a cancellable context for handlers. It must outlive its subscription, because goroutines that the
// handlers start may use it. A context of WithCancel would stay in its parent until one of them is cancelled; this one
// can leave its parent and still end with it.
type workContext struct {
	context.Context // the parent

	inner  context.Context
	cancel context.CancelFunc
	state  atomic.Int32
}

const (
	workUnwatched = iota
	workWatched   // the program may hold the channel of inner, which the parent must close
	workDetached  // the parent has replaced inner
)

func newWorkContext(parent context.Context) *workContext {
	c := &workContext{Context: parent}
	c.inner, c.cancel = context.WithCancel(parent)
	return c
}

// detach removes the context from its parent, unless Done was called. Call either detach or cancel.
func (c *workContext) detach() {
	if c.state.CompareAndSwap(workUnwatched, workDetached) {
		c.cancel()
	}
}

func (c *workContext) current() context.Context {
	if c.state.Load() == workDetached {
		return c.Context
	}
	return c.inner
}

func (c *workContext) Done() <-chan struct{} {
	c.state.CompareAndSwap(workUnwatched, workWatched)
	return c.current().Done()
}

func (c *workContext) Err() error {
	if c.inner.Err() == nil { // first, because detach may cancel it at any time
		return nil
	}
	return c.current().Err()
}

func (c *workContext) Value(key any) any { return c.current().Value(key) }
