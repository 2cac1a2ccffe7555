package evbus_test

import (
	"context"
	"testing"

	"evbus"
)

func TestEveryCallInheritsUnlessItHasItsOwnIDs(t *testing.T) {
	bus := open(t, map[string]string{"bus.mode": "local-only", "correlation.inherit": "yes"})
	seen := make(chan string, 9)
	must(t, bus.Handle(background, "out", func(_ context.Context, event *evbus.Event) error {
		seen <- event.Correlation + "/" + event.CauseID + "/" + event.Attrs["traceparent"]
		if event.IsRequest() {
			return event.Reply(nil)
		}
		return nil
	}))
	must(t, bus.Handle(background, "in", func(ctx context.Context, event *evbus.Event) error {
		_, _ = bus.PublishReport(background, &evbus.Event{Type: "out"}, 0)
		done := make(chan error)
		go func() { _, err := bus.Request(ctx, "out", nil); done <- err }()
		<-done
		_ = event.Ack()
		_ = bus.Publish("out", nil)
		named := &evbus.Event{Type: "out"}
		named.SetCause(&evbus.Event{ID: "other", Correlation: "flow"})
		_ = bus.PublishEvent(named, 0)
		return bus.PublishEvent(&evbus.Event{Type: "out", Correlation: "own"}, 0)
	}))
	must(t, bus.PublishEvent(&evbus.Event{Type: "in", ID: "flow", Attrs: map[string]string{"traceparent": "t"}}, 0))
	for _, expected := range []string{"flow/flow/t", "flow/flow/t", "flow/flow/t", "flow/other/", "own//"} {
		equal(t, take(t, seen), expected)
	}
}
