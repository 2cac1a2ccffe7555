package evbus_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"evbus"
)

const patience = 10 * time.Second

type server struct {
	t   *testing.T
	dir string
	run *exec.Cmd
}

func (s *server) url() string { return "unix://" + s.dir + "/redis" }

// newServer starts a redis-server that lives as long as the test.
func newServer(t *testing.T) *server {
	s := &server{t: t, dir: t.TempDir()}
	s.start()
	t.Cleanup(s.stop)
	return s
}

func (s *server) start() {
	s.run = exec.Command("redis-server", "--port", "0", "--unixsocket", s.dir+"/redis", "--dir", s.dir,
		"--appendonly", "yes", "--save", "")
	must(s.t, s.run.Start())
}

// stop lets it write what it has sent: killed, it may come back without.
func (s *server) stop() {
	_ = s.run.Process.Signal(syscall.SIGTERM)
	_ = s.run.Wait()
}

// open opens a bus that is connected.
func (s *server) open(name string) *evbus.Bus {
	bus := open(s.t, map[string]string{"redis.url": s.url(), "bus.name": name, "group.retry.delay": "10ms"})
	wait(s.t, bus)
	return bus
}

func open(t *testing.T, settings map[string]string) *evbus.Bus {
	bus, err := evbus.Open(settings)
	must(t, err)
	t.Cleanup(func() { must(t, bus.Close()) })
	return bus
}

func wait(t *testing.T, bus *evbus.Bus) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	must(t, bus.Wait(ctx))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func is(t *testing.T, err, target error) {
	t.Helper()
	if !errors.Is(err, target) {
		t.Fatalf("%v (%T) instead of %v", err, err, target)
	}
}

func equal(t *testing.T, got, expected any) {
	t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(expected) {
		t.Fatalf("%v instead of %v", got, expected)
	}
}

func take[T any](t *testing.T, channel <-chan T) (one T) {
	t.Helper()
	select {
	case one, ok := <-channel:
		if !ok {
			t.Fatal("the channel is closed")
		}
		return one
	case <-time.After(patience):
		t.Fatal("nothing came")
	}
	return one
}

func closes(t *testing.T, events <-chan *evbus.Event) {
	t.Helper()
	for deadline := time.After(patience); ; {
		select {
		case _, ok := <-events:
			if !ok {
				return
			}
		case <-deadline:
			t.Fatal("the channel stays open")
		}
	}
}

type task struct {
	ID   int    `json:"id"`
	Name string `json:"name"`
}

func TestLocal(t *testing.T) {
	bus := open(t, map[string]string{"bus.name": "shop"})
	ctx, cancel := context.WithCancel(context.Background())
	events, err := bus.Subscribe(ctx, "task.*")
	must(t, err)
	must(t, bus.Publish("task.created", task{7, "Grüße"}))
	event := take(t, events)
	var got task
	must(t, event.Decode(&got))
	equal(t, got, task{7, "Grüße"})
	equal(t, event.Type+" "+event.Source, "task.created shop")

	must(t, bus.Publish("task.raw", []byte("a\x00b")))
	event = take(t, events)
	equal(t, event.Binary, true)
	equal(t, event.Data, []byte("a\x00b"))

	must(t, bus.Publish("task.empty", nil))
	equal(t, len(take(t, events).Data), 0)

	sent := &evbus.Event{Type: "task.all", ID: "1", Source: "me", Version: "2.0", Correlation: "c",
		Time: time.UnixMicro(1700000000000001), TTL: time.Minute, Attrs: map[string]string{"user": "ann"}}
	must(t, bus.PublishEvent(sent, evbus.LocalOnly))
	event = take(t, events)
	event.Node, event.Attempt = "", 0
	equal(t, event, sent)

	cancel()
	closes(t, events)
	must(t, bus.Publish("task.created", nil))
}

func TestErrors(t *testing.T) {
	bus, ctx := open(t, map[string]string{"event.check": "always"}), context.Background()
	_, err := evbus.Open(map[string]string{"redis.prot": "1"})
	is(t, err, evbus.ErrInvalid)
	if !strings.Contains(err.Error(), "redis.prot") {
		t.Fatalf("%q does not name the setting", err)
	}
	is(t, bus.Publish("no type", nil), evbus.ErrInvalid)
	is(t, bus.Publish("a\x00b", nil), evbus.ErrInvalid)
	is(t, bus.PublishEvent(&evbus.Event{Type: "a", Data: []byte("{")}, 0), evbus.ErrInvalid)
	if bus.Publish("a", func() {}) == nil {
		t.Fatal("a function was published")
	}
	_, err = bus.Subscribe(ctx, "a..b")
	is(t, err, evbus.ErrInvalid)
	_, err = bus.Subscribe(ctx, "a", evbus.Set("colour", "red"))
	is(t, err, evbus.ErrInvalid)
	_, err = bus.Subscribe(ctx, "a", evbus.Set("resumable", "yes"))
	is(t, err, evbus.ErrNotSupported)
	_, err = bus.Subscribe(ctx, "a", evbus.Group("crew"))
	is(t, err, evbus.ErrNotSupported)
	_, err = bus.Subscribe(ctx, "a", evbus.Durable("reader"))
	is(t, err, evbus.ErrNotSupported)
	is(t, bus.Handle(ctx, "a", nil, evbus.Workers(0)), evbus.ErrInvalid)
	_, err = bus.History(ctx, "colour=red")
	is(t, err, evbus.ErrInvalid)

	events, err := bus.Subscribe(ctx, "a")
	must(t, err)
	must(t, bus.Publish("a", nil))
	is(t, take(t, events).Ack(), evbus.ErrInvalid)
	must(t, bus.Close())
	closes(t, events)
	is(t, bus.Publish("a", nil), evbus.ErrClosed)
	is(t, bus.Flush(ctx), evbus.ErrClosed)
	_, err = bus.Subscribe(ctx, "a")
	is(t, err, evbus.ErrClosed)
}

func TestRemoteAndOutage(t *testing.T) {
	redis := newServer(t)
	here, there := redis.open("here"), redis.open("there")
	events, err := there.Subscribe(context.Background(), "task.*")
	must(t, err)
	wait(t, there)
	must(t, here.Publish("task.created", 1))
	event := take(t, events)
	equal(t, event.Source+" "+string(event.Data), "here 1")
	if event.Position == "" || event.Node == "" {
		t.Fatalf("%+v lacks a position or a node", event)
	}

	redis.stop()
	must(t, here.Publish("task.created", 2))
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	err = here.Flush(ctx)
	is(t, err, evbus.ErrTimeout)
	is(t, err, context.DeadlineExceeded)
	redis.start()
	equal(t, string(take(t, events).Data), 2)
	must(t, here.Flush(context.Background()))

	found, err := here.History(context.Background(), "type=task.* limit=10")
	must(t, err)
	equal(t, len(found), 2)
	equal(t, string(found[0].Data)+string(found[1].Data), "21")
}

func TestRequests(t *testing.T) {
	redis := newServer(t)
	asker, responder := redis.open("asker"), redis.open("responder")
	ctx := context.Background()
	must(t, responder.Handle(ctx, "price.get", func(_ context.Context, request *evbus.Event) error {
		switch string(request.Data) {
		case `"tea"`:
			return request.Reply(map[string]int{"eur": 3})
		case `"silence"`:
			return nil
		}
		return errors.New("we have no such thing")
	}))
	wait(t, responder)
	reply, err := asker.Request(ctx, "price.get", "tea")
	must(t, err)
	equal(t, string(reply.Data), `{"eur":3}`)
	_, err = asker.Request(ctx, "price.get", "gold")
	is(t, err, evbus.ErrRemote)
	equal(t, err, "we have no such thing")
	_, err = asker.Request(ctx, "price.of.everything", nil)
	is(t, err, evbus.ErrNoResponder)

	short, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
	defer cancel()
	_, err = asker.Request(short, "price.get", "silence")
	is(t, err, evbus.ErrTimeout)
	is(t, err, context.DeadlineExceeded)
	_, err = asker.Request(short, "price.get", "silence")
	is(t, err, evbus.ErrTimeout)
	ended, cancel := context.WithCancel(ctx)
	time.AfterFunc(50*time.Millisecond, cancel)
	_, err = asker.Request(ended, "price.get", "silence")
	is(t, err, context.Canceled)
}

func TestGroupByChannel(t *testing.T) {
	redis := newServer(t)
	bus := redis.open("crew")
	ctx, cancel := context.WithCancel(context.Background())
	jobs, err := bus.Subscribe(ctx, "job", evbus.Group("crew"), evbus.Retries(9))
	must(t, err)
	wait(t, bus)
	must(t, bus.Publish("job", "first"))
	job := take(t, jobs)
	must(t, job.Nack(0))
	is(t, job.Ack(), evbus.ErrNotFound)
	job = take(t, jobs)
	equal(t, job.Attempt, 2)

	job = nil // forgotten
	forgotten := time.AfterFunc(patience, func() { t.Error("a forgotten job does not come again") })
	for job == nil {
		runtime.GC()
		select {
		case job = <-jobs:
		case <-time.After(10 * time.Millisecond):
		}
	}
	forgotten.Stop()
	equal(t, job.Attempt, 3)
	must(t, job.Ack())

	must(t, bus.Publish("job", "second")) // nobody receives it before the end
	time.Sleep(50 * time.Millisecond)
	cancel()
	closes(t, jobs)
	jobs, err = bus.Subscribe(context.Background(), "job", evbus.Group("crew"))
	must(t, err)
	job = take(t, jobs)
	equal(t, string(job.Data), `"second"`)
	must(t, job.Ack())
}

// What handlers have in hand when the bus is closed is handled, once.
func TestCloseWaits(t *testing.T) {
	redis := newServer(t)
	bus, ctx := redis.open("first"), context.Background()
	var mu sync.Mutex
	var done []string
	began := make(chan bool, 10)
	handler := func(_ context.Context, event *evbus.Event) error {
		began <- true
		time.Sleep(100 * time.Millisecond)
		mu.Lock()
		defer mu.Unlock()
		done = append(done, event.Type)
		return nil
	}
	must(t, bus.Handle(ctx, "job", handler, evbus.Group("crew")))
	must(t, bus.Handle(ctx, "news", handler))
	wait(t, bus)
	must(t, bus.Publish("job", nil))
	take(t, began)
	must(t, bus.Publish("news", nil))
	must(t, bus.Publish("news", nil))
	must(t, bus.Close())
	must(t, bus.Close())
	equal(t, len(done), 3)

	next, err := redis.open("second").Subscribe(ctx, "job", evbus.Group("crew"))
	must(t, err)
	select {
	case event := <-next:
		t.Fatalf("%+v comes again", event)
	case <-time.After(300 * time.Millisecond):
	}
}

func TestManyGoroutines(t *testing.T) {
	const goroutines, each = 50, 200
	redis := newServer(t)
	bus, ctx := redis.open("many"), context.Background()
	must(t, bus.Handle(ctx, "echo", func(_ context.Context, request *evbus.Event) error {
		return request.Reply(request.Data)
	}, evbus.Workers(4)))
	wait(t, bus)
	var running sync.WaitGroup
	for i := 0; i < goroutines; i++ {
		running.Add(1)
		go func(i int) {
			defer running.Done()
			for n := 0; n < each; n++ {
				data := []byte(fmt.Sprintf("%d %d", i, n))
				reply, err := bus.Request(ctx, "echo", data)
				if err != nil || !bytes.Equal(reply.Data, data) {
					t.Errorf("%s: %+v %v", data, reply, err)
					return
				}
			}
		}(i)
	}
	running.Wait()
	ended, cancel := context.WithCancel(ctx)
	for i := 0; i < goroutines; i++ { // subscriptions end while events come, and the bus while they are published
		events, err := bus.Subscribe(ended, "noise")
		must(t, err)
		running.Add(2)
		go func() { defer running.Done(); closes(t, events) }()
		go func() {
			defer running.Done()
			for !errors.Is(bus.Publish("noise", nil), evbus.ErrClosed) {
				runtime.Gosched()
			}
		}()
	}
	cancel()
	must(t, bus.Close())
	running.Wait()
}

// A program may return from main() with all sorts of work outstanding.
func TestExit(t *testing.T) {
	if os.Getenv("TEST_EXITS") == "" {
		redis := newServer(t)
		redis.stop()
		child := exec.Command(os.Args[0], "-test.run=TestExit")
		child.Env = append(os.Environ(), "TEST_EXITS=yes", "EVBUS_CLOSE_TIMEOUT=50ms", "EVBUS_REDIS_URL="+redis.url())
		began := time.Now()
		said, err := child.CombinedOutput()
		if err != nil || time.Since(began) > 3*time.Second {
			t.Fatalf("%v after %v: %s", err, time.Since(began), said)
		}
		return
	}
	bus, err := evbus.Open(nil)
	must(t, err)
	ctx, began := context.Background(), make(chan bool)
	must(t, bus.Handle(ctx, "a", func(context.Context, *evbus.Event) error { began <- true; select {} }))
	must(t, bus.Publish("a", nil))
	take(t, began)
	go func() { _, _ = bus.Request(ctx, "a", nil) }()
	os.Exit(0)
}

func TestNoErrorShowsAPassword(t *testing.T) {
	for _, url := range []string{
		"redis://user:canary@127.0.0.1:1",
		"rediss://:canary@127.0.0.1:1",
		"redis://127.0.0.1:1?password=canary",
		"user:canary@127.0.0.1:1",
		"\"redis://user:canary@127.0.0.1:1\"",
	} {
		for _, value := range []string{url, url + "\x00"} {
			configs := []evbus.Config{{File: value}, {EnvPrefix: value}}
			for _, key := range []string{"redis.url", "redis.host", "redis.username", "tls.ca.file", value} {
				configs = append(configs, evbus.Config{Settings: map[string]string{key: value, "bus.mode": "local-only"}})
			}
			for _, config := range configs {
				if bus, err := config.Open(); err == nil {
					must(t, bus.Close())
				} else if strings.Contains(err.Error(), "canary") {
					t.Error(err)
				}
			}
		}
	}
}
