package evbus_test

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"evbus"
)

func TestTimeoutCancelsTheHandler(t *testing.T) {
	bus := newServer(t).open("crew")
	letters, _ := listen(t, bus, "job.dead")
	results := make(chan error, 2)
	must(t, bus.Handle(background, "job", func(ctx context.Context, _ *evbus.Event) error {
		select {
		case <-ctx.Done():
		case <-time.After(patience / 2):
		}
		results <- ctx.Err()
		return ctx.Err()
	}, evbus.Group("crew"), evbus.Retries(1), evbus.Timeout(50*time.Millisecond)))
	wait(t, bus)
	publishNumbers(t, bus, "job", 1)
	is(t, take(t, results), context.DeadlineExceeded)
	is(t, take(t, results), context.DeadlineExceeded)
	letter := take(t, letters.Events())
	equal(t, []any{letter.Attrs["dead.attempts"], strings.Contains(letter.Attrs["dead.reason"], "50 ms")},
		[]any{2, true})
}

func TestGroupRefusesASecondHandler(t *testing.T) {
	bus := newServer(t).open("crew")
	invoice := func(context.Context, *evbus.Event) error { return nil }
	book := func(ctx context.Context, _ *evbus.Event) error { return ctx.Err() }
	must(t, bus.Handle(background, "job", invoice, evbus.Group("crew")))
	must(t, bus.Handle(background, "job", invoice, evbus.Group("crew")))
	is(t, bus.Handle(background, "job", book, evbus.Group("crew")), evbus.ErrInvalid)
	must(t, bus.Handle(background, "job", book, evbus.Group("ledger")))
}

func TestTimeoutReachesDerivedContexts(t *testing.T) {
	bus := newServer(t).open("crew")
	results := make(chan error, 1)
	must(t, bus.Handle(background, "job", func(ctx context.Context, _ *evbus.Event) error {
		derived, cancel := context.WithCancel(ctx)
		defer cancel()
		<-derived.Done()
		results <- derived.Err()
		return nil
	}, evbus.Group("crew"), evbus.Retries(0), evbus.Timeout(50*time.Millisecond)))
	wait(t, bus)
	publishNumbers(t, bus, "job", 1)
	is(t, take(t, results), context.DeadlineExceeded)
}

func TestTimeoutSparesAnAcknowledgedJob(t *testing.T) {
	t.Parallel()
	const timeout = 200 * time.Millisecond
	bus := newServer(t).open("crew")
	results, contexts := make(chan []any, 1), make(chan context.Context, 1)
	must(t, bus.Handle(background, "job", func(ctx context.Context, job *evbus.Event) error {
		if err := job.Ack(); err != nil || ctx.Err() != nil { // a stalled machine has missed the timeout
			return bus.Publish("job", nil)
		}
		_, hasDeadline := ctx.Deadline()
		time.Sleep(2 * timeout)
		results <- []any{hasDeadline, ctx.Err()}
		contexts <- ctx
		return nil
	}, evbus.Group("crew"), evbus.Retries(0), evbus.Timeout(timeout)))
	wait(t, bus)
	publishNumbers(t, bus, "job", 1)
	equal(t, take(t, results), []any{false, nil})
	ctx := take(t, contexts)
	eventually(t, "the context ends with its handler", func() bool { return ctx.Err() == context.Canceled })
}

func TestDeadlineFollowsTheOption(t *testing.T) {
	bus := newServer(t).open("crew")
	for value, hours := range map[string]int{"60m": 1, "2d": 48} {
		left := make(chan time.Duration, 1)
		must(t, bus.Handle(background, value, func(ctx context.Context, _ *evbus.Event) error {
			deadline, _ := ctx.Deadline()
			left <- time.Until(deadline).Round(time.Hour)
			return nil
		}, evbus.Group("crew"), evbus.Set("timeout", value)))
		wait(t, bus)
		publishNumbers(t, bus, value, 1)
		equal(t, take(t, left), time.Duration(hours)*time.Hour)
	}
}

func TestLostLeadershipCancelsTheHandler(t *testing.T) {
	redis := newServer(t)
	bus := open(t, map[string]string{"redis.url": redis.url(), "lease.ttl": "1s"})
	wait(t, bus)
	publishNumbers(t, bus, "task", 1)
	ctx, cancel := context.WithCancel(background)
	defer cancel()
	started := make(chan context.Context, 100)
	sub, err := bus.Consume(ctx, "task", func(ctx context.Context, _ *evbus.Event) error {
		started <- ctx
		<-ctx.Done()
		return ctx.Err()
	}, evbus.Leader("chief"), evbus.From("all"))
	must(t, err)
	first := take(t, started)
	redis.stop()
	eventually(t, "the handler is cancelled", func() bool { return first.Err() != nil })
	redis.start()
	take(t, started) // the event was not skipped
	equal(t, sub.Stats().Failed, 0)
	cancel()
	ends(t, sub)
}

func TestGracefulCloseLetsTheHandlerFinish(t *testing.T) {
	redis := newServer(t)
	cases := map[string][]evbus.Option{
		"plain":          nil,
		"group":          {evbus.Group("crew")},
		"leader":         {evbus.Leader("chief")},
		"leader-limit":   {evbus.Leader("last"), evbus.Set("limit", "1")},
		"leader-workers": {evbus.Leader("team"), evbus.Workers(2)},
		"leader-local":   {evbus.Leader("alone")},
	}
	for name, opts := range cases {
		name, opts := name, opts
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			settings := map[string]string{"redis.url": redis.url(), "lease.ttl": "60s"}
			if name == "leader-local" {
				settings = map[string]string{}
			}
			bus := open(t, settings)
			stopping, _ := listen(t, bus, "evbus.stopping")
			started, result := make(chan bool, 1), make(chan error, 1)
			sub, err := bus.Consume(background, name, func(ctx context.Context, _ *evbus.Event) error {
				started <- true
				<-stopping.Events()
				time.Sleep(250 * time.Millisecond) // time for a wrong cancellation
				result <- ctx.Err()
				return nil
			}, opts...)
			must(t, err)
			eventually(t, "the subscription is confirmed", func() bool { return sub.Wait(background) == nil })
			publishNumbers(t, bus, name, 1)
			take(t, started)
			must(t, bus.CloseWithin(-1))
			must(t, take(t, result))
		})
	}
}

func TestExpiredCloseCancelsTheHandler(t *testing.T) {
	bus := open(t, map[string]string{})
	started := make(chan bool, 1)
	sub, err := bus.Consume(background, "a", func(ctx context.Context, _ *evbus.Event) error {
		started <- true
		<-ctx.Done()
		return ctx.Err()
	})
	must(t, err)
	publishNumbers(t, bus, "a", 1)
	take(t, started)
	is(t, bus.CloseWithin(50*time.Millisecond), evbus.ErrTimeout)
	ends(t, sub)
}

func TestGroupRefusesOnlyWhenNoRetryFollows(t *testing.T) {
	bus := newServer(t).open("crew")
	must(t, bus.Handle(background, "pay", func(_ context.Context, event *evbus.Event) error {
		if string(event.Data) == "0" {
			_ = event.Reject("no amount")
			return errors.New("no amount")
		}
		if event.Attempt == 1 {
			return errors.New("busy")
		}
		return event.Reply(event.Attempt)
	}, evbus.Group("crew")))
	wait(t, bus)
	ctx, cancel := context.WithTimeout(background, patience)
	defer cancel()
	reply, err := bus.Request(ctx, "pay", 7)
	must(t, err)
	equal(t, string(reply.Data), 2)
	_, err = bus.Request(ctx, "pay", 0)
	is(t, err, evbus.ErrRemote)
}

func TestNilOptionIsIgnored(t *testing.T) {
	bus := open(t, map[string]string{})
	sub, _ := listen(t, bus, "a", nil)
	publishNumbers(t, bus, "a", 1)
	take(t, sub.Events())
}

// countdown is a context that expires when it has been checked a number of times.
type countdown struct {
	context.Context
	checks int
}

func (c *countdown) Err() error {
	if c.checks--; c.checks > 0 {
		return nil
	}
	return context.DeadlineExceeded
}

func TestMessagesNameTheRealTimeoutAndNoCFunction(t *testing.T) {
	bus := open(t, map[string]string{"redis.url": "unix://" + t.TempDir() + "/missing"})
	message := bus.Wait(&countdown{background, 4}).Error() // 50 ms between two checks
	if waited, _ := strconv.Atoi(regexp.MustCompile(`\d+`).FindString(message)); waited < 100 {
		t.Error(message)
	}
	must(t, bus.Publish("a", 1))
	_, invalid := bus.Claim(background, "", 0)
	for _, err := range []error{invalid, bus.CloseWithin(10 * time.Millisecond)} {
		if strings.Contains(err.Error(), "evbus_") {
			t.Error(err)
		}
	}
}

func TestBuildWithoutCgoHasOneError(t *testing.T) {
	build := exec.Command("go", "build", ".")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	output, _ := build.CombinedOutput()
	if strings.Count(string(output), ".go:") != 1 || !strings.Contains(string(output), "CGO_ENABLED=1") {
		t.Fatalf("%s", output)
	}
}
