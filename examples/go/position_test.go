package evbus_test

import (
	"context"
	"testing"
	"time"

	"evbus"
)

// confirm publishes the event, and returns the position that it has afterwards.
func confirm(t *testing.T, bus *evbus.Bus, event *evbus.Event, flags evbus.Flags) string {
	t.Helper()
	_, err := bus.PublishReport(context.Background(), event, flags)
	must(t, err)
	return event.Position
}

func newest(t *testing.T, bus *evbus.Bus) *evbus.Event {
	t.Helper()
	found, err := bus.History(context.Background(), "type=order source=redis order=position limit=1")
	must(t, err)
	return found[0]
}

func TestPublishReportSetsThePosition(t *testing.T) {
	bus := newServer(t).open("shop")
	parsed, err := evbus.ParseEnvelope([]byte(`{"type":"order"}`))
	must(t, err)
	for _, event := range []*evbus.Event{{Type: "order"}, parsed} {
		for _, unstored := range []evbus.Flags{evbus.NoHistory, evbus.LocalOnly} {
			equal(t, confirm(t, bus, event, 0), newest(t, bus).Position)
			equal(t, confirm(t, bus, event, unstored), "")
		}
	}
}

func TestFailedReportKeepsThePosition(t *testing.T) {
	redis := newServer(t)
	bus, event := redis.open("shop"), &evbus.Event{Type: "order"}
	position := confirm(t, bus, event, 0)

	redis.stop()
	event.TTL = time.Millisecond
	_, err := bus.PublishReport(context.Background(), event, 0)
	is(t, err, evbus.ErrTimeout)
	equal(t, event.Position, position)
}

func TestForwardedEventKeepsItsPosition(t *testing.T) {
	bus := newServer(t).open("bridge")
	events, err := bus.Subscribe(context.Background(), "unstored")
	must(t, err)
	wait(t, bus)
	must(t, bus.PublishEvent(&evbus.Event{Type: "unstored"}, evbus.RedisOnly|evbus.NoHistory))
	equal(t, confirm(t, bus, take(t, events), 0), "")
	equal(t, confirm(t, bus, &evbus.Event{Type: "local", Position: "5-1"}, 0), "5-1")

	position := confirm(t, bus, &evbus.Event{Type: "order"}, 0)
	equal(t, confirm(t, bus, newest(t, bus), 0), position)
}
