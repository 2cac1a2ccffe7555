package evbustest_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"evbus"
	"evbus/evbustest"
)

func TestScheduledJobIsRetried(t *testing.T) {
	store := evbustest.NewStore(t) // sets EVBUS_REDIS_URL
	bus, err := evbus.Open(nil)
	if err != nil {
		t.Fatal(err)
	}
	defer bus.Close()
	attempts := 0
	_ = bus.Handle(context.Background(), "invoice.due", func(context.Context, *evbus.Event) error {
		if attempts++; attempts == 1 {
			return errors.New("the mail server is down")
		}
		return nil
	}, evbus.Group("mail"))
	_ = bus.PublishEvent(&evbus.Event{Type: "invoice.due", Delay: time.Minute}, 0)
	if store.Advance(30 * time.Second); attempts != 0 {
		t.Fatal("the job ran early")
	}
	if store.Advance(40 * time.Second); attempts != 2 {
		t.Fatalf("%d attempts", attempts)
	}
}

func TestJobsSurviveFaults(t *testing.T) {
	for name, fault := range map[string]func(*evbustest.Store){
		"outage":  (*evbustest.Store).Outage,
		"silence": (*evbustest.Store).Silence,
		"delay":   func(s *evbustest.Store) { s.Delay(time.Minute) },
	} {
		t.Run(name, func(t *testing.T) {
			store := evbustest.NewStore(t)
			bus, err := evbus.Open(nil)
			if err != nil {
				t.Fatal(err)
			}
			defer bus.Close()
			handled := 0
			_ = bus.Handle(context.Background(), "job", func(context.Context, *evbus.Event) error {
				time.Sleep(200 * time.Millisecond)
				handled++
				return nil
			}, evbus.Group("g"))
			_, _ = bus.Subscribe(context.Background(), "job") // nothing reads it
			store.Idle()
			fault(store)
			store.Advance(15 * time.Second)
			_ = bus.Publish("job", 1)
			if store.Idle(); bus.Mode() != "degraded" || handled != 0 {
				t.Fatalf("%s, %d handled", bus.Mode(), handled)
			}
			store.Restore()
			store.Delay(0)
			if store.Advance(15 * time.Second); handled != 1 {
				t.Fatalf("%d handled", handled)
			}
		})
	}
}

func TestBusOutlivesClearAndBlockedHandler(t *testing.T) {
	store := evbustest.NewStore(t)
	bus, err := evbus.Open(nil)
	if err != nil {
		t.Fatal(err)
	}
	defer bus.Close()
	var done atomic.Int32
	_ = bus.Handle(context.Background(), "job", func(ctx context.Context, job *evbus.Event) error {
		if job.Attempt == 1 {
			<-ctx.Done()
			return ctx.Err()
		}
		_ = job.Ack()
		time.Sleep(100 * time.Millisecond)
		done.Add(1)
		return nil
	}, evbus.Group("g"), evbus.Timeout(10*time.Minute))
	_ = bus.PublishEvent(&evbus.Event{Type: "job", Delay: time.Minute}, 0)
	store.Idle()
	store.Clear()
	_ = bus.PublishEvent(&evbus.Event{Type: "job"}, 0)
	if store.Advance(30 * 24 * time.Hour); done.Load() != 1 {
		t.Fatalf("%d jobs are done", done.Load())
	}
}

func TestRequestExpiresInABatchAfterAdvance(t *testing.T) {
	store := evbustest.NewStore(t)
	store.Advance(time.Hour)
	bus, err := evbus.Open(nil)
	if err != nil {
		t.Fatal(err)
	}
	defer bus.Close()
	seen, gate := make(chan string, 9), make(chan bool)
	sub, err := bus.Consume(context.Background(), "a", func(_ context.Context, event *evbus.Event) error {
		seen <- string(event.Data)
		<-gate
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	store.Idle()
	_ = bus.Publish("a", 1)
	<-seen
	_ = bus.Publish("a", 2)
	ctx, cancel := context.WithTimeout(context.Background(), 200*time.Millisecond)
	defer cancel()
	result := make(chan error, 1)
	go func() { _, err := bus.Request(ctx, "a", 3); result <- err }()
	for sub.Stats().Queued < 2 && len(result) == 0 {
		time.Sleep(time.Millisecond)
	}
	gate <- true
	<-seen
	<-result
	time.Sleep(5 * time.Millisecond) // the library's deadline is rounded to milliseconds
	_ = bus.Publish("a", 4)
	close(gate)
	if data := <-seen; data != "4" {
		t.Fatalf("the handler got %s", data)
	}
}
