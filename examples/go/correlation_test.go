package evbus_test

import (
	"context"
	"errors"
	"testing"

	"evbus"
)

// recordOutputs reports the correlation id and the cause of each event "out". A flow of its own is "none".
func recordOutputs(t *testing.T, bus *evbus.Bus) chan string {
	seen := make(chan string, 9)
	must(t, bus.Handle(background, "out", func(_ context.Context, event *evbus.Event) error {
		if event.Correlation == event.ID {
			event.Correlation = "none"
		}
		seen <- event.Correlation + "/" + event.CauseID
		if event.IsRequest() {
			return event.Reply(nil)
		}
		return nil
	}))
	return seen
}

func TestCallsWithAContextUseItsCorrelation(t *testing.T) {
	bus := open(t, nil)
	seen := recordOutputs(t, bus)
	ctx := evbus.WithCorrelation(background, "request")
	equal(t, evbus.CurrentCorrelation(background), "")
	equal(t, evbus.CurrentCorrelation(ctx), "request")

	reused, caused := &evbus.Event{Type: "out"}, &evbus.Event{Type: "out"}
	caused.SetCause(&evbus.Event{ID: "cause", Correlation: "flow"})
	must(t, bus.PublishContext(ctx, reused, 0))
	_, err := bus.PublishReport(ctx, reused, evbus.LocalOnly)
	must(t, err)
	_, err = bus.Request(ctx, "out", nil)
	must(t, err)
	must(t, bus.PublishContext(evbus.WithCorrelation(ctx, ""), reused, 0))
	must(t, bus.PublishContext(ctx, &evbus.Event{Type: "out", Correlation: "own"}, 0))
	must(t, bus.PublishContext(ctx, caused, 0))
	for _, expected := range []string{"request/", "request/", "request/", "none/", "own/", "flow/cause"} {
		equal(t, take(t, seen), expected)
	}
	err = bus.PublishContext(evbus.WithCorrelation(ctx, "two\nlines"), reused, 0)
	equal(t, errors.Is(err, evbus.ErrInvalid), true)
}

func TestHandlersStartWithoutTheCorrelationOfTheirSubscription(t *testing.T) {
	for inherit, expected := range map[string]string{"no": "none/", "yes": "flow/input"} {
		bus := open(t, map[string]string{"correlation.inherit": inherit})
		seen, current := recordOutputs(t, bus), make(chan string, 1)
		ctx := evbus.WithCorrelation(background, "subscriber")
		must(t, bus.Handle(ctx, "in", func(ctx context.Context, _ *evbus.Event) error {
			current <- evbus.CurrentCorrelation(ctx)
			_ = bus.PublishContext(ctx, &evbus.Event{Type: "out"}, 0)
			return bus.PublishContext(evbus.WithCorrelation(ctx, "handler"), &evbus.Event{Type: "out"}, 0)
		}))
		must(t, bus.PublishEvent(&evbus.Event{Type: "in", ID: "input", Correlation: "flow"}, 0))
		equal(t, take(t, current), "flow")
		equal(t, take(t, seen), expected)
		equal(t, take(t, seen), "handler/")
	}
}
