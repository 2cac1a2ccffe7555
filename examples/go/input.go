//go:build cgo

package evbus

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
)

// This file finds the input of a publish: the event of a Group, Claim, Durable or Leader whose handler publishes.
//
// Publish has no context, and Go has no goroutine-local storage. So each running handler has a number, and is called
// through one stack frame for each binary digit of it. Publish reads the number from its own stack.

// input is an event whose acknowledgement waits for its follow-ups.
type input struct {
	handle *handle   // nil: there is no input
	ids    *causeIDs // with correlation.inherit, for which the events of all handlers are tracked; or nil
	isJob  bool      // its follow-ups are exempt from backlog limits, even once it is completed
}

// inputContext is the context of an input's handler. Goroutines can keep it after the handler has ended.
type inputContext struct {
	context.Context
	input
	hasEnded int32 // atomic
}

type inputKey struct{}

func (c *inputContext) Value(key any) any {
	if key == (inputKey{}) && atomic.LoadInt32(&c.hasEnded) == 0 {
		return c
	}
	return c.Context.Value(key)
}

// inputTable numbers the inputs whose handlers are running, from 1. Numbers are reused, so they stay short.
type inputTable struct {
	count int32 // atomic

	mu     sync.Mutex
	inputs []input
	free   []int
}

var runningInputs inputTable

func (t *inputTable) add(in input) (number int) {
	atomic.AddInt32(&t.count, 1)
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.free) == 0 {
		t.inputs = append(t.inputs, in)
		return len(t.inputs)
	}
	number, t.free = t.free[len(t.free)-1], t.free[:len(t.free)-1]
	t.inputs[number-1] = in
	return number
}

func (t *inputTable) remove(number int) {
	atomic.AddInt32(&t.count, -1)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.inputs[number-1] = input{}
	t.free = append(t.free, number)
}

func (t *inputTable) at(number int) input {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.inputs[number-1]
}

// callWithNumber calls f below one frame for each binary digit of the number, with the highest digit innermost.
//
//go:noinline
func callWithNumber(number int, f func()) {
	switch {
	case number == 0:
		f()
	case number%2 == 0:
		digitZero(number/2, f)
	default:
		digitOne(number/2, f)
	}
}

// digitZero and digitOne are not inlined, so that each has one return address.
//
//go:noinline
func digitZero(rest int, f func()) { callWithNumber(rest, f) }

//go:noinline
func digitOne(rest int, f func()) { callWithNumber(rest, f) }

func returnAddressOf(digit func(int, func())) uintptr {
	var address [1]uintptr
	digit(0, func() { runtime.Callers(3, address[:]) }) // skips Callers, this function and callWithNumber
	return address[0]
}

var zeroAddress, oneAddress = returnAddressOf(digitZero), returnAddressOf(digitOne)

// numberOnStack returns the number of the calling goroutine's handler, or 0.
func numberOnStack() (number int) {
	var stack [64]uintptr
	for skip, count := 2, len(stack); count == len(stack); skip += count {
		count = runtime.Callers(skip, stack[:])
		for _, address := range stack[:count] {
			switch address {
			case zeroAddress:
				number *= 2
			case oneAddress:
				number = number*2 + 1
			}
		}
	}
	return number
}

// handleInput calls the handler of an input.
func handleInput(ctx context.Context, in input, event *Event, handler func(context.Context, *Event) error) (err error) {
	own := &inputContext{Context: ctx, input: in}
	number := runningInputs.add(in)
	defer runningInputs.remove(number)
	defer atomic.StoreInt32(&own.hasEnded, 1)
	callWithNumber(number, func() { err = handler(own, event) })
	return err
}

// currentInput returns the input of the running handler to which the context, or else the goroutine, belongs.
func currentInput(ctx context.Context) input {
	if atomic.LoadInt32(&runningInputs.count) == 0 {
		return input{}
	}
	if own, ok := ctx.Value(inputKey{}).(*inputContext); ok {
		return own.input
	}
	if number := numberOnStack(); number > 0 {
		return runningInputs.at(number)
	}
	return input{}
}
