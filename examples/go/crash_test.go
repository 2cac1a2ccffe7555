package evbus_test

import (
	"context"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"time"

	"evbus"
)

// takeAndClose takes an event, calls work, and closes its bus without completing the event. It returns the attempt.
func takeAndClose(t *testing.T, redis *server, work func(), option evbus.Option) (attempt int) {
	var event *evbus.Event
	defer func() {
		_ = recover()
		runtime.KeepAlive(event) // its finalizer would fail it
	}()
	bus := open(t, map[string]string{"redis.url": redis.url(), "group.retry.delay": "1ms", "lease.ttl": "1h"})
	defer func() { must(t, bus.CloseGivingUpEvents()) }()

	events, err := bus.Subscribe(background, "job", option, evbus.From("all"))
	must(t, err)
	event = take(t, events)
	attempt = event.Attempt
	work()
	return attempt
}

func withTwoJobs(t *testing.T) *server {
	redis := newServer(t)
	bus := redis.open("publisher")
	publishNumbers(t, bus, "job", 2)
	must(t, bus.Flush(background))
	return redis
}

func survive() {
	defer func() { _ = recover() }()
	panic("a harmless mistake")
}

func TestCloseInAPanicUsesNoAttempt(t *testing.T) {
	t.Parallel()
	redis := withTwoJobs(t)
	equal(t, takeAndClose(t, redis, func() { panic("a mistake") }, evbus.Group("crew")), 1)

	jobs, err := redis.open("next").Subscribe(background, "job", evbus.Group("crew"))
	must(t, err)
	for i := 0; i < 2; i++ {
		job := take(t, jobs)
		equal(t, job.Attempt, 1)
		must(t, job.Ack())
	}
}

// keepsOwner reports whether the next holder of the durable name will count a crash.
func keepsOwner(t *testing.T, redis *server) bool {
	out, err := exec.Command("redis-cli", "-s", redis.dir+"/redis", "HEXISTS", "evbus:durable:{0}:totals", "owner").Output()
	must(t, err)
	return strings.TrimSpace(string(out)) == "1"
}

func TestCloseInAPanicCountsACrashAndFreesTheName(t *testing.T) {
	t.Parallel()
	redis := withTwoJobs(t)
	takeAndClose(t, redis, func() { panic("a mistake") }, evbus.Durable("totals"))
	equal(t, keepsOwner(t, redis), true)
	takeAndClose(t, redis, survive, evbus.Durable("totals"))
	equal(t, keepsOwner(t, redis), false)
}

func TestPanicDoesNotSkipADurableEvent(t *testing.T) {
	redis := newServer(t)
	bus := open(t, map[string]string{"redis.url": redis.url(), "group.retry.delay": "1ms"})
	publishNumbers(t, bus, "news", 2)
	calls := make(chan string, 3)
	must(t, bus.Handle(background, "news", func(_ context.Context, event *evbus.Event) error {
		calls <- string(event.Data)
		if string(event.Data) == "1" && event.Attempt == 1 {
			panic("out of range")
		}
		return nil
	}, evbus.Durable("reader"), evbus.From("all")))
	equal(t, []string{take(t, calls), take(t, calls), take(t, calls)}, []string{"1", "1", "2"})
}

// A panic's value is formatted after the deferred calls. This one keeps the process alive until its lease has ended.
type slowPanic struct{ socket string }

func (p slowPanic) Error() string {
	const script = "local t = redis.call('TIME') return (tonumber(redis.call('HGET', KEYS[1], 'until')) or 0) / 1000 - t[1] - 60"
	for start := time.Now(); time.Since(start) < patience; time.Sleep(10 * time.Millisecond) {
		out, _ := exec.Command("redis-cli", "-s", p.socket, "EVAL", script, "1", "evbus:durable:{0}:totals").Output()
		if strings.HasPrefix(string(out), "-") {
			return "the lease has ended"
		}
	}
	return "the lease lasts"
}

func TestPanicOfAClaimingDurableHandlerCountsACrash(t *testing.T) {
	if socket := os.Getenv("CRASH_TEST_SOCKET"); socket != "" {
		bus := open(t, map[string]string{"redis.path": socket, "lease.ttl": "1h"})
		must(t, bus.Handle(background, "job", func(context.Context, *evbus.Event) error { panic(slowPanic{socket}) },
			evbus.Durable("totals"), evbus.Claim("totals"), evbus.From("all")))
		time.Sleep(3 * patience)
		return
	}

	t.Parallel()
	redis := withTwoJobs(t)
	child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), "CRASH_TEST_SOCKET="+redis.dir+"/redis")
	out, _ := child.CombinedOutput()
	if !strings.Contains(string(out), "panic: the lease has ended") {
		t.Fatalf("%s", out)
	}
	equal(t, keepsOwner(t, redis), true)
}
