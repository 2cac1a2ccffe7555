package evbus_test

import (
	"context"
	"errors"
	"runtime"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"evbus"
)

func TestCloseFailsForLostEvents(t *testing.T) {
	bus, err := evbus.Open(map[string]string{"redis.path": "/nonexistent", "outbox.age": "1ms", "log.stderr": "no"})
	must(t, err)
	must(t, bus.Publish("a", nil))
	equal(t, errors.Is(bus.CloseWithin(time.Minute), evbus.ErrFull), true)
}

// The tests that run in parallel measure the real timeouts of Close.

func TestCloseGivesRedisItsTimeAfterAJob(t *testing.T) {
	t.Parallel()
	redis := newServer(t)
	bus := redis.open("first")
	started := make(chan bool, 1)
	must(t, bus.Handle(background, "job", func(context.Context, *evbus.Event) error {
		started <- true
		time.Sleep(3 * time.Second)
		_ = redis.run.Process.Signal(syscall.SIGSTOP)
		time.AfterFunc(3500*time.Millisecond, func() { _ = redis.run.Process.Signal(syscall.SIGCONT) })
		return bus.Publish("result", 1)
	}, evbus.Group("crew")))
	wait(t, bus)
	must(t, bus.Publish("job", nil))
	take(t, started)
	must(t, bus.Close())
	results, err := redis.open("second").History(background, "type=result")
	equal(t, []any{len(results), err}, []any{1, nil})
}

func TestCloseWaitsLongerForAPlainHandler(t *testing.T) {
	t.Parallel()
	bus := open(t, map[string]string{})
	must(t, bus.Handle(background, "a", func(context.Context, *evbus.Event) error {
		time.Sleep(6500 * time.Millisecond)
		return nil
	}))
	must(t, bus.Publish("a", nil))
	must(t, bus.Close())
}

func TestCloseWaitsForAHandlerThatOtherGoroutinesDelay(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	bus := open(t, map[string]string{})
	var handled atomic.Int32
	must(t, bus.Handle(background, "row", func(context.Context, *evbus.Event) error {
		handled.Add(1)
		return nil
	}))
	runtime.Gosched() // the handler's goroutine begins to wait

	end := time.Now().Add(2 * time.Second)
	for i := 0; i < 200; i++ { // each keeps the CPU for 10 ms or more at a time
		go func() {
			for handled.Load() == 0 && time.Now().Before(end) {
			}
		}()
	}
	must(t, bus.Publish("row", nil))
	must(t, bus.CloseWithin(time.Minute))
	equal(t, handled.Load(), int32(1))
}

func TestCloseGivesUpWithoutProgress(t *testing.T) {
	t.Parallel()
	bus := open(t, map[string]string{"redis.url": "unix://" + t.TempDir() + "/missing"})
	must(t, bus.Handle(background, "task", func(context.Context, *evbus.Event) error { return nil },
		evbus.Poll(100*time.Millisecond)))
	must(t, bus.Publish("news", 1))
	start := time.Now()
	is(t, bus.Close(), evbus.ErrTimeout)
	if took := time.Since(start); took < 5*time.Second || took > 9*time.Second {
		t.Fatalf("Close took %v", took)
	}
}

func TestCloseWithoutATimeout(t *testing.T) {
	for i := 0; i < 50; i++ {
		bus := open(t, map[string]string{})
		must(t, bus.Handle(background, "a", func(context.Context, *evbus.Event) error { return nil }))
		must(t, bus.CloseWithin(-1))
	}
}
