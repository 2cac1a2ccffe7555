package evbus_test

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"time"

	"evbus"
)

func TestFollowUpsPassBacklogLimits(t *testing.T) {
	t.Parallel()
	bus := newServer(t).open("shop")
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	full, err := bus.Listen(ctx, "out", evbus.Group("next"))
	must(t, err)
	must(t, full.Wait(ctx))
	_, err = bus.PauseGroup(ctx, "out", "next")
	must(t, err)
	_, err = bus.LimitGroup(ctx, "out", "next", 1)
	must(t, err)
	publish := func(with context.Context, cause *evbus.Event) error {
		event := &evbus.Event{Type: "out"}
		event.SetCause(cause)
		must(t, bus.PublishContext(with, event, 0))
		return bus.Flush(ctx)
	}
	plain := &evbus.Event{}
	eventually(t, "the group is full", func() bool { return publish(ctx, plain) != nil })

	contexts, jobs := make(chan context.Context, 2), make(chan *evbus.Event)
	sub, err := bus.Consume(ctx, "job", func(running context.Context, job *evbus.Event) error {
		contexts <- running
		select {
		case jobs <- job:
		case <-ctx.Done():
		}
		return nil
	}, evbus.Group("crew"), evbus.Workers(1))
	must(t, err)
	must(t, sub.Wait(ctx))
	must(t, bus.Publish("job", 1))
	must(t, bus.Publish("job", 2))
	first := take(t, contexts)
	must(t, publish(first, plain))
	job := take(t, jobs)
	take(t, contexts) // so the first handler has ended
	is(t, publish(first, plain), evbus.ErrFull)
	must(t, publish(ctx, job))
	take(t, jobs)
}

func TestHandlerCanBeReplacedRightAfterCancel(t *testing.T) {
	t.Parallel()
	bus := newServer(t).open("shop")
	handled := make(chan *evbus.Event, 1)
	before := func(context.Context, *evbus.Event) error { return nil }
	after := func(_ context.Context, job *evbus.Event) error { handled <- job; return nil }
	for i := 0; i < 20; i++ {
		eventType := fmt.Sprint("mail", i)
		ctx, cancel := context.WithCancel(background)
		must(t, bus.Handle(ctx, eventType, before, evbus.Group("crew")))
		is(t, bus.Handle(background, eventType, after, evbus.Group("crew")), evbus.ErrInvalid)
		cancel()
		must(t, bus.Handle(background, eventType, after, evbus.Group("crew")))
	}
	wait(t, bus)
	must(t, bus.Publish("mail0", 1))
	equal(t, take(t, handled).Type, "mail0")
}

// The third interruption would delay the first job for an hour.
func TestUnreceivedJobKeepsItsPlace(t *testing.T) {
	t.Parallel()
	redis := newServer(t)
	settings := map[string]string{"redis.url": redis.url(), "group.retry.delay": "1h"}
	for start := 0; start < 4; start++ {
		bus := open(t, settings)
		sub, cancel := listen(t, bus, "mail", evbus.Group("crew"))
		if start == 0 {
			publishNumbers(t, bus, "mail", 2)
		}
		eventually(t, "the channel offers a job", func() bool {
			groups, err := bus.Groups(background, "mail")
			return err == nil && len(groups) == 1 && groups[0].InFlight == 2 && sub.Stats().Queued == 1
		})
		if start%2 == 1 {
			cancel()
		}
		must(t, bus.Close())
	}
	sub, _ := listen(t, open(t, settings), "mail", evbus.Group("crew"))
	ackNext(t, sub, 1, 2)
}

func TestHungReaderIsReportedAsStalled(t *testing.T) {
	t.Parallel()
	bus := newServer(t).open("shop")
	isStalled := func() bool { return bytes.Contains(bus.Health(), []byte("has finished none of its events")) }
	jobs, err := bus.Subscribe(background, "job", evbus.Group("crew"), evbus.From("all"), evbus.Retries(0),
		evbus.Timeout(100*time.Millisecond))
	must(t, err)
	for i := 0; i < 3; i++ {
		must(t, bus.Publish("job", i))
	}
	take(t, jobs)
	eventually(t, "it has stalled", isStalled)
	for i := 0; i < 2; i++ {
		job := take(t, jobs)
		equal(t, job.Attempt, 1)
		_ = job.Ack() // on a slow machine, it has timed out
	}
	eventually(t, "it has recovered", func() bool { return !isStalled() })
}
