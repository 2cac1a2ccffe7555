package evbus_test

import (
	"context"
	"encoding/json"
	"errors"
	"testing"

	"evbus"
)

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
