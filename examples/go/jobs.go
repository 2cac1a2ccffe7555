//go:build cgo

package evbus

import (
	"context"
	"runtime"
	"sync/atomic"
)

// This file recognizes the events that a Group's handler publishes, which are exempt from backlog limits.

var runningJobs int32 // atomic

// jobContext is the context of a Group's handler. Goroutines can keep it after the handler has ended.
type jobContext struct {
	context.Context
	hasEnded int32 // atomic
}

type jobKey struct{}

func (c *jobContext) Value(key any) any {
	if key == (jobKey{}) && atomic.LoadInt32(&c.hasEnded) == 0 {
		return c
	}
	return c.Context.Value(key)
}

// runJob calls a Group's handler. It is not inlined, so that all handlers have the same return address.
//
//go:noinline
func runJob(ctx context.Context, event *Event, handler func(context.Context, *Event) error) error {
	job := &jobContext{Context: ctx}
	atomic.AddInt32(&runningJobs, 1)
	defer atomic.AddInt32(&runningJobs, -1)
	defer atomic.StoreInt32(&job.hasEnded, 1)
	return handler(job, event)
}

// jobReturnAddress is on the stack of every goroutine that is in a Group's handler.
var jobReturnAddress = func() uintptr {
	var address [1]uintptr
	_ = runJob(context.Background(), nil, func(context.Context, *Event) error {
		runtime.Callers(2, address[:])
		return nil
	})
	return address[0]
}()

// isInJob reports whether the context or the calling goroutine belongs to a running handler of a Group. Publish has
// no context and Go has no goroutine-local storage, so only the stack shows the latter.
func isInJob(ctx context.Context) bool {
	if atomic.LoadInt32(&runningJobs) == 0 {
		return false
	}
	if ctx.Value(jobKey{}) != nil {
		return true
	}
	var stack [64]uintptr
	for skip, count := 2, len(stack); count == len(stack); skip += count {
		count = runtime.Callers(skip, stack[:])
		for _, address := range stack[:count] {
			if address == jobReturnAddress {
				return true
			}
		}
	}
	return false
}
