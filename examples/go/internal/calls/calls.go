// Package calls tracks the handler calls that run while a test uses a store. The library knows neither a call that
// has completed its event, nor the timer that ends a handler's context.
package calls

import (
	"sync"
	"sync/atomic"
	"time"
)

// Call is one running call of a handler.
type Call struct {
	IsCompleted func() bool              // whether the handler has completed its event
	Advance     func(time.Duration) bool // counts simulated time; true: that has ended its context
	Ended       chan struct{}
}

var (
	Stores     atomic.Int32 // open stores; calls are tracked only while there is one
	EndedEarly atomic.Int64 // calls that have ended after completing their event
	running    sync.Map
)

// Begin adds the call to the running ones.
func Begin(call *Call) *Call {
	call.Ended = make(chan struct{})
	running.Store(call, nil)
	return call
}

// End removes it.
func (c *Call) End() {
	if c.IsCompleted() {
		EndedEarly.Add(1)
	}
	running.Delete(c)
	close(c.Ended)
}

// Wait reports whether it has ended within that time.
func (c *Call) Wait(d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-c.Ended:
		return true
	case <-timer.C:
		return false
	}
}

// Running returns the running calls.
func Running() (all []*Call) {
	running.Range(func(call, _ any) bool {
		all = append(all, call.(*Call))
		return true
	})
	return all
}
