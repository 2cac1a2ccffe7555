package evbustest_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"evbus"
	"evbus/evbustest"
)

// waitsOf starts a flush and a publish call that waits for its report.
func waitsOf(ctx context.Context, bus *evbus.Bus) <-chan error {
	results := make(chan error, 2)
	go func() { results <- bus.Flush(ctx) }()
	go func() {
		_, err := bus.PublishReport(ctx, &evbus.Event{Type: "order.paid"}, 0)
		results <- err
	}()
	return results
}

func TestOnlyWaitsWithoutADeadlineEndInAnOutage(t *testing.T) {
	store := evbustest.NewStore(t)
	bus, err := evbus.Open(nil)
	if err != nil {
		t.Fatal(err)
	}
	defer bus.Close()
	store.Outage()
	_ = bus.Publish("order.paid", 1)

	ctx, cancel := context.WithTimeout(context.Background(), 24*time.Hour)
	defer cancel()
	patient, plain := waitsOf(ctx, bus), waitsOf(context.Background(), bus)
	for minutes := 0; len(plain) < 2 && minutes < 600; minutes++ { // the goroutines may start late
		store.Advance(time.Minute)
	}
	store.Advance(2 * time.Minute)
	store.Restore()
	store.Advance(10 * time.Second)

	for i := 0; i < 2; i++ {
		if err := <-plain; !errors.Is(err, evbus.ErrTimeout) {
			t.Errorf("without a deadline: %v", err)
		}
		if err := <-patient; err != nil {
			t.Errorf("with a deadline: %v", err)
		}
	}
}
