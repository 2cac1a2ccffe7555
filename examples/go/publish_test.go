package evbus_test

import (
	"context"
	"testing"
	"time"

	"evbus"
)

func TestPublishWaitsForRoom(t *testing.T) {
	const count = 500
	bus := open(t, map[string]string{"publish.wait": "10m", "queue.size": "20"})
	seen := make(chan int, count)
	must(t, bus.Handle(context.Background(), "row", func(_ context.Context, event *evbus.Event) error {
		var number int
		err := event.Decode(&number)
		seen <- number
		return err
	}))
	for i := 0; i < count; i++ {
		must(t, bus.Publish("row", i))
	}
	for i := 0; i < count; i++ {
		select {
		case number := <-seen:
			if number != i {
				t.Fatalf("got event %d, want %d", number, i)
			}
		case <-time.After(patience):
			t.Fatalf("event %d did not arrive", i)
		}
	}
}

func TestContextEndsTheWaitForRoom(t *testing.T) {
	bus := open(t, map[string]string{"publish.wait": "10m", "queue.size": "1"})
	release := make(chan struct{})
	defer close(release)
	must(t, bus.Handle(context.Background(), "row", func(context.Context, *evbus.Event) error {
		<-release
		return nil
	}))
	ctx, cancel := context.WithTimeout(context.Background(), 50*time.Millisecond)
	defer cancel()
	var err error
	for i := 0; i < 1000 && err == nil; i++ {
		err = bus.PublishContext(ctx, &evbus.Event{Type: "row"}, 0)
	}
	is(t, err, context.DeadlineExceeded)
}
