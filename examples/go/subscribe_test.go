package evbus_test

import (
	"context"
	"encoding/json"
	"errors"
	"runtime"
	"testing"
	"time"

	"evbus"
)

var background = context.Background()

func eventually(t *testing.T, what string, condition func() bool) {
	t.Helper()
	for deadline := time.Now().Add(patience); !condition(); time.Sleep(2 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("timed out waiting until " + what)
		}
	}
}

func publishNumbers(t *testing.T, bus *evbus.Bus, eventType string, count int) {
	for i := 1; i <= count; i++ {
		must(t, bus.Publish(eventType, i))
	}
	must(t, bus.Flush(background))
}

// listen returns a confirmed subscription, and a function that cancels it and waits for its end.
func listen(t *testing.T, bus *evbus.Bus, pattern string, opts ...evbus.Option) (*evbus.Subscription, func()) {
	ctx, cancel := context.WithCancel(background)
	t.Cleanup(cancel)
	sub, err := bus.Listen(ctx, pattern, opts...)
	must(t, err)
	eventually(t, "the subscription is confirmed", func() bool { return sub.Wait(ctx) == nil })
	return sub, func() { cancel(); ends(t, sub) }
}

func ends(t *testing.T, sub *evbus.Subscription) {
	t.Helper()
	select {
	case <-sub.Done():
	case <-time.After(patience):
		t.Fatal("the subscription does not end")
	}
}

// ackNext receives and acknowledges events with this data, each at its first attempt.
func ackNext(t *testing.T, sub *evbus.Subscription, expected ...int) {
	t.Helper()
	for _, data := range expected {
		event := take(t, sub.Events())
		equal(t, string(event.Data), data)
		equal(t, event.Attempt <= 1, true)
		must(t, event.Ack())
	}
}

var stored = map[string]evbus.Option{
	"group": evbus.Group("crew"), "durable": evbus.Durable("reader"), "leader": evbus.Leader("chief"),
}

func TestEndedContextStartsNothing(t *testing.T) {
	redis := newServer(t)
	bus, other := redis.open("one"), redis.open("other")
	all, _ := listen(t, bus, ">")
	must(t, bus.PublishEvent(&evbus.Event{Type: "later", ID: "1", Delay: time.Hour}, 0))
	ctx, cancel := context.WithCancel(background)
	cancel()

	_, err := bus.Request(ctx, "pay", 1)
	is(t, err, context.Canceled)
	_, err = bus.PublishReport(ctx, &evbus.Event{Type: "pay"}, 0)
	is(t, err, context.Canceled)
	is(t, bus.PublishContext(ctx, &evbus.Event{Type: "pay"}, 0), context.Canceled)
	_, err = bus.Claim(ctx, "key", time.Hour)
	is(t, err, context.Canceled)
	_, err = bus.Cancel(ctx, "later", "1")
	is(t, err, context.Canceled)
	events, err := bus.Subscribe(ctx, "job", evbus.Group("crew"))
	must(t, err)
	closes(t, events)

	publishNumbers(t, bus, "marker", 1)
	equal(t, take(t, all.Events()).Type, "marker")
	claimed, _ := other.Claim(background, "key", 0)
	cancelled, _ := other.Cancel(background, "later", "1")
	groups, err := other.Groups(background, "")
	equal(t, []any{claimed, cancelled, len(groups), err}, []any{true, true, 0, nil})
}

func TestOneCallWinsAKeyAndRenewExtendsIt(t *testing.T) {
	bus := newServer(t).open("one")
	var results []bool
	for _, call := range []func(context.Context, string, time.Duration) (bool, error){bus.Renew, bus.Claim, bus.Claim, bus.Renew} {
		result, err := call(background, "key", time.Hour)
		must(t, err)
		results = append(results, result)
	}
	equal(t, results, []bool{false, true, false, true})
}

func TestChannelReturnsWhatWasNotReceived(t *testing.T) {
	redis := newServer(t)
	for name, option := range stored {
		t.Run(name, func(t *testing.T) {
			bus := redis.open(name)
			ctx, cancel := context.WithCancel(background)
			options := []evbus.Option{option}
			if name != "group" {
				options = append(options, evbus.Workers(2))
			}
			sub, err := bus.Listen(ctx, name, options...)
			must(t, err)
			wait(t, bus)
			publishNumbers(t, bus, name, 2)
			first := take(t, sub.Events())
			eventually(t, "the second event is taken", func() bool { return sub.Stats().Queued == 0 })
			cancel()
			eventually(t, "the subscription stops", func() bool { return errors.Is(sub.Wait(ctx), evbus.ErrClosed) })
			closes(t, sub.Events())
			must(t, first.Ack()) // still counts
			ends(t, sub)

			sub, _ = listen(t, bus, name, option)
			must(t, bus.Close()) // does not wait for a receiver
			closes(t, sub.Events())

			sub, _ = listen(t, redis.open(name), name, option)
			ackNext(t, sub, 2)
		})
	}
}

func TestHandlerThatGivesUpReturnsItsEvent(t *testing.T) {
	redis := newServer(t)
	for name, option := range stored {
		t.Run(name, func(t *testing.T) {
			bus := redis.open(name)
			ctx, cancel := context.WithCancel(background)
			defer cancel()
			sub, err := bus.Consume(ctx, name, func(_ context.Context, event *evbus.Event) error {
				if string(event.Data) == "1" {
					return nil
				}
				cancel()
				return errors.New("statement cancelled") // does not wrap the context's error
			}, option)
			must(t, err)
			wait(t, bus)
			publishNumbers(t, bus, name, 2)
			ends(t, sub)
			sub, _ = listen(t, bus, name, option)
			ackNext(t, sub, 2)
		})
	}
}

func TestDurableWorkersSaveOnlyPastCompletedEvents(t *testing.T) {
	bus := newServer(t).open("reader")
	ctx, cancel := context.WithCancel(background)
	defer cancel()
	handled := make(chan string, 9)
	sub, err := bus.Consume(ctx, "news", func(ctx context.Context, event *evbus.Event) error {
		if string(event.Data) == "2" {
			<-ctx.Done()
			return ctx.Err()
		}
		handled <- string(event.Data)
		return nil
	}, evbus.Durable("reader"), evbus.Workers(3))
	must(t, err)
	wait(t, bus)
	publishNumbers(t, bus, "news", 4)
	for i := 0; i < 3; i++ {
		take(t, handled)
	}
	cancel()
	ends(t, sub)
	sub, _ = listen(t, bus, "news", evbus.Durable("reader"))
	ackNext(t, sub, 2)
}

func TestCloseLeavesTheRestOfADurableBatch(t *testing.T) {
	redis := newServer(t)
	bus := redis.open("first")
	publishNumbers(t, bus, "news", 5)
	stopping, _ := listen(t, bus, "evbus.stopping")
	started := make(chan bool, 5)
	must(t, bus.Handle(background, "news", func(context.Context, *evbus.Event) error {
		started <- true
		<-stopping.Events()
		return nil
	}, evbus.Durable("reader"), evbus.From("all")))
	take(t, started)
	must(t, bus.Close())
	equal(t, len(started), 0)
	sub, _ := listen(t, redis.open("second"), "news", evbus.Durable("reader"))
	ackNext(t, sub, 2, 3, 4, 5)
}

func TestReturnKeepsTheOrder(t *testing.T) {
	bus := open(t, map[string]string{})
	seen, published := make(chan string, 9), make(chan bool)
	returned := false
	must(t, bus.Handle(background, "a", func(_ context.Context, event *evbus.Event) error {
		<-published
		seen <- string(event.Data)
		if string(event.Data) == "2" && !returned {
			returned = true
			return event.Return()
		}
		return nil
	}))
	publishNumbers(t, bus, "a", 4)
	close(published)
	for _, expected := range []int{1, 2, 2, 3, 4} {
		equal(t, take(t, seen), expected)
	}
}

func TestRequestThatExpiresInABatchIsNotHandled(t *testing.T) {
	bus := open(t, map[string]string{})
	seen, gate := make(chan string, 9), make(chan bool)
	sub, err := bus.Consume(background, "a", func(_ context.Context, event *evbus.Event) error {
		seen <- string(event.Data)
		<-gate
		return nil
	})
	must(t, err)
	must(t, bus.Publish("a", 1))
	take(t, seen)
	must(t, bus.Publish("a", 2))
	ctx, cancel := context.WithTimeout(background, 200*time.Millisecond)
	defer cancel()
	result := make(chan error, 1)
	go func() { _, err := bus.Request(ctx, "a", 3); result <- err }()
	eventually(t, "the request is queued", func() bool { return sub.Stats().Queued == 2 || len(result) > 0 })
	gate <- true
	equal(t, take(t, seen), 2)
	is(t, take(t, result), evbus.ErrTimeout)
	time.Sleep(5 * time.Millisecond) // the library's deadline is rounded to milliseconds
	must(t, bus.Publish("a", 4))
	close(gate)
	equal(t, take(t, seen), 4)
}

func TestPanicAndGoexitFailAJob(t *testing.T) {
	bus := newServer(t).open("crew")
	letters, _ := listen(t, bus, "job.dead")
	must(t, bus.Handle(background, "job", func(_ context.Context, event *evbus.Event) error {
		if string(event.Data) == "2" {
			runtime.Goexit()
		}
		panic("out of range")
	}, evbus.Group("crew"), evbus.Retries(0)))
	wait(t, bus)
	publishNumbers(t, bus, "job", 2)
	equal(t, take(t, letters.Events()).Attrs["dead.reason"], "panic: out of range")
	letter := take(t, letters.Events())
	equal(t, letter.Attrs["dead.reason"], "the handler has ended its goroutine")
	dropped, err := bus.DropDead(background, letter)
	equal(t, []any{dropped, err}, []any{true, nil})
}

func TestChannelKeepsItsBacklogAfterClose(t *testing.T) {
	bus := open(t, map[string]string{})
	sub, _ := listen(t, bus, "a")
	publishNumbers(t, bus, "a", 200)
	must(t, bus.Close())
	for i := 1; i <= 200; i++ {
		equal(t, string(take(t, sub.Events()).Data), i)
	}
	closes(t, sub.Events())
}

func TestGroupChannelHoldsManyJobs(t *testing.T) {
	bus := newServer(t).open("crew")
	sub, _ := listen(t, bus, "job", evbus.Group("crew"))
	publishNumbers(t, bus, "job", 100)
	var jobs []*evbus.Event
	for len(jobs) < 100 {
		jobs = append(jobs, take(t, sub.Events()))
	}
	for _, job := range jobs {
		must(t, job.Ack())
	}
}

func TestLeaderChannelPollsWithAFencingToken(t *testing.T) {
	bus := newServer(t).open("chief")
	sub, stop := listen(t, bus, "task", evbus.Leader("chief"), evbus.Poll(10*time.Millisecond),
		evbus.Set("when", "always"))
	poll := take(t, sub.Events())
	equal(t, []any{poll.Type, poll.FencingToken() > 0, sub.Leading()}, []any{"evbus.poll", true, true})
	must(t, poll.Ack())
	stop()
	equal(t, sub.Leading(), false)
}

func TestCloseReportsAHandlerThatHangs(t *testing.T) {
	bus := open(t, map[string]string{})
	gate := make(chan bool)
	sub, err := bus.Consume(background, "a", func(context.Context, *evbus.Event) error {
		gate <- true
		<-gate
		return nil
	})
	must(t, err)
	publishNumbers(t, bus, "a", 1)
	take(t, gate)
	is(t, bus.CloseWithin(50*time.Millisecond), evbus.ErrTimeout)
	close(gate)
	ends(t, sub)
}

func TestAttributesKeepTheirType(t *testing.T) {
	bus := open(t, map[string]string{})
	sub, _ := listen(t, bus, "a")
	event := &evbus.Event{Type: "a"}
	for name, value := range map[string]any{"number": 7, "text": "7", "changed": true} {
		must(t, event.SetAttr(name, value))
	}
	event.Attrs["changed"] = "not JSON"
	must(t, bus.PublishEvent(event, 0))
	event = take(t, sub.Events())
	equal(t, event.Attrs, map[string]string{"number": "7", "text": "7", "changed": "not JSON"})
	equal(t, event.AttrJSON("number"), json.RawMessage(`7`))
	equal(t, event.AttrJSON("text"), json.RawMessage(`"7"`))
}

func TestRequestThatExpiresInAChannelIsNotReceived(t *testing.T) {
	bus := open(t, map[string]string{})
	sub, _ := listen(t, bus, "a")
	must(t, bus.Publish("a", 1))
	eventually(t, "the first event is taken", func() bool { return sub.Stats().Delivered == 1 })
	must(t, bus.Publish("a", 2))
	ctx, cancel := context.WithTimeout(background, 200*time.Millisecond)
	defer cancel()
	result := make(chan error, 1)
	go func() { _, err := bus.Request(ctx, "a", 3); result <- err }()
	eventually(t, "the request is queued", func() bool { return sub.Stats().Queued == 2 || len(result) > 0 })
	equal(t, string(take(t, sub.Events()).Data), 1)
	is(t, take(t, result), evbus.ErrTimeout)
	time.Sleep(5 * time.Millisecond) // the library's deadline is rounded to milliseconds
	must(t, bus.Publish("a", 4))
	equal(t, string(take(t, sub.Events()).Data), 2)
	equal(t, string(take(t, sub.Events()).Data), 4)
}
