package evbus_test

import (
	"context"
	"encoding/json"
	"testing"
	"time"

	"evbus"
)

func TestNewEventEncodesItsData(t *testing.T) {
	for _, row := range []struct {
		data   any
		want   string
		binary bool
	}{
		{nil, "", false},
		{struct{ ID int }{7}, `{"ID":7}`, false},
		{json.RawMessage(`[1, 2]`), `[1, 2]`, false},
		{[]byte("tea"), "tea", true},
	} {
		event, err := evbus.NewEvent("order.paid", row.data)
		must(t, err)
		if event.Type != "order.paid" || string(event.Data) != row.want || event.Binary != row.binary {
			t.Errorf("%T: got %+v", row.data, event)
		}
	}

	if event, err := evbus.NewEvent("order.paid", make(chan int)); event != nil || err == nil {
		t.Errorf("a channel: got %+v, %v", event, err)
	}
}

func TestPublishWaitsForRoom(t *testing.T) {
	expectWholeBurst(t, open(t, map[string]string{"publish.wait": "10m", "queue.size": "20"}))
}

func TestPublishWaitsForRoomByDefault(t *testing.T) {
	expectWholeBurst(t, open(t, map[string]string{"queue.size": "20"}))
}

func expectWholeBurst(t *testing.T, bus *evbus.Bus) {
	const count = 500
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
