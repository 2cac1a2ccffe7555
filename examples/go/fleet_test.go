package evbus_test

import (
	"context"
	"encoding/json"
	"errors"
	"testing"

	"evbus"
)

func TestCaughtUp(t *testing.T) {
	t.Parallel()
	bus := newServer(t).open("shop")
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	must(t, bus.Publish("order.paid", 7))
	must(t, bus.Flush(ctx))
	sub, err := bus.Listen(ctx, "order.paid", evbus.Durable("totals"), evbus.Set("from", "all"))
	must(t, err)
	event := <-sub.Events()
	equal(t, sub.CaughtUp(), "false")

	must(t, event.Ack())
	eventually(t, "it has caught up", sub.CaughtUp)
	cancel()
	<-sub.Done()
	equal(t, sub.CaughtUp(), "true")
}

func TestChannelHasCaughtUpOnlyWhenItsEventsAreReceived(t *testing.T) {
	t.Parallel()
	bus := newServer(t).open("shop")
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	must(t, bus.Publish("order.paid", 7))
	must(t, bus.Flush(ctx))
	sub, err := bus.Listen(ctx, "order.paid", evbus.Set("from", "all"))
	must(t, err)
	eventually(t, "the library has finished the event", func() bool { return sub.Stats().Delivered == 1 })
	equal(t, sub.CaughtUp(), "false")

	<-sub.Events()
	eventually(t, "it has caught up", sub.CaughtUp)
}

func TestDurablesAndServices(t *testing.T) {
	t.Parallel()
	bus := newServer(t).open("shop")
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	running, stop := context.WithCancel(ctx)
	defer stop()
	sub, err := bus.Listen(running, "order.*", evbus.Durable("audit"))
	must(t, err)
	must(t, sub.Wait(ctx))
	equal(t, sub.Stats().Lag, "0s")

	var fleet struct{ Services []struct{ Name, Node string } }
	report, err := bus.Services(ctx, 0)
	must(t, err)
	must(t, json.Unmarshal(report, &fleet))
	equal(t, fleet.Services, "[{shop "+bus.Node()+"}]")

	durables, err := bus.Durables(ctx)
	must(t, err)
	equal(t, len(durables), 1)
	equal(t, []string{durables[0].Kind, durables[0].Name, durables[0].Holder}, []string{"durable", "audit", bus.Node()})
	is(t, bus.DeleteDurable(ctx, "audit"), evbus.ErrRemote)
	stop()
	eventually(t, "the lease is released", func() bool {
		err = bus.DeleteDurable(ctx, "audit")
		return !errors.Is(err, evbus.ErrRemote)
	})
	must(t, err)
	is(t, bus.DeleteDurable(ctx, "audit"), evbus.ErrNotFound)
}
