package evbus

import (
	"context"
	"sync"
	"testing"
)

// This test is for the race detector. It runs the steps of PublishReport without the library, because the detector
// takes every call of C for synchronization.
func TestGoroutinesMayPublishTheSameEvent(t *testing.T) {
	ctx, shared := WithCorrelation(context.Background(), "flow"), &Event{Type: "order"}
	trace := Trace{Publish: func(context.Context, *Event) func(error) { return nil }}
	steps := []func(){
		func() { shared.setPosition("1-0") },
		func() { correlated(ctx, shared) },
		func() { _ = trace.publishing(ctx, shared, func(*Event) error { return nil }) },
	}

	for _, step := range steps {
		var running sync.WaitGroup
		running.Add(1)
		go func() {
			defer running.Done()
			shared.setPosition("2-0")
		}()
		step()
		running.Wait()
	}
}
