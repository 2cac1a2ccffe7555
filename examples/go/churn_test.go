package evbus_test

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"evbus"
)

const (
	churnRounds   = 4
	churnAtOnce   = 25
	churnPatience = 30 * time.Second
)

// tokens counts objects until they are collected.
type tokens struct{ alive atomic.Int32 }

type tokenKey struct{}

func (c *tokens) add() *[32]byte {
	token := new([32]byte)
	c.alive.Add(1)
	runtime.SetFinalizer(token, func(*[32]byte) { c.alive.Add(-1) })
	return token
}

func descriptors(t *testing.T) int {
	entries, err := os.ReadDir("/proc/self/fd")
	must(t, err)
	return len(entries)
}

func fallsTo(t *testing.T, name string, limit int, count func() int) {
	t.Helper()
	for deadline := time.Now().Add(churnPatience); count() > limit; time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("%d %s are left", count()-limit, name)
		}
		runtime.GC()
	}
}

func (s *server) openPatient(t *testing.T, objects *tokens) *evbus.Bus {
	token := objects.add()
	bus, err := evbus.Config{
		Settings: map[string]string{
			"redis.url": s.url(), "redis.username": "default", "redis.connect.timeout": "1m", "lease.ttl": "1m",
		},
		Password: func() (string, error) { runtime.KeepAlive(token); return "any", nil },
	}.Open()
	must(t, err)

	ctx, cancel := context.WithTimeout(background, churnPatience)
	defer cancel()
	must(t, bus.Wait(ctx))
	return bus
}

// churn is one kind of subscription with one way of ending it.
type churn struct {
	kind      string // "plain", or the option that takes a name
	options   []evbus.Option
	isChannel bool
	ending    string
	objects   tokens
}

var churnTypes atomic.Int32

// subscribe returns when its subscription has received an event. A token stays as long as the handler or the context.
func (c *churn) subscribe(ctx context.Context, bus *evbus.Bus) (err error) {
	token, eventType := c.objects.add(), fmt.Sprint("churn", churnTypes.Add(1))
	options := append([]evbus.Option{}, c.options...)
	if c.kind != "plain" {
		options = append(options, evbus.Set(c.kind, eventType))
	}
	if c.ending == "limit" {
		options = append(options, evbus.Set("limit", "1"))
	}
	ctx = context.WithValue(ctx, tokenKey{}, token)

	var sub *evbus.Subscription
	handled := make(chan any, 1)
	if c.isChannel {
		sub, err = bus.Listen(ctx, eventType, options...)
	} else {
		sub, err = bus.Consume(ctx, eventType, func(ctx context.Context, _ *evbus.Event) error {
			handled <- token
			return ctx.Err()
		}, options...)
	}
	if err != nil {
		return err
	}

	waiting, cancel := context.WithTimeout(background, churnPatience)
	defer cancel()
	if err := sub.Wait(waiting); err != nil {
		return err
	}
	if err := bus.Publish(eventType, nil); err != nil {
		return err
	}

	select {
	case event := <-sub.Events():
		_ = event.Ack() // a plain event needs none
	case <-handled:
	case <-waiting.Done():
		return evbus.ErrTimeout
	}
	return nil
}

func (c *churn) round(t *testing.T, redis *server, bus *evbus.Bus) {
	ctx, cancel := context.WithCancel(background)
	t.Cleanup(cancel) // the context outlives the counts
	switch c.ending {
	case "cancel":
		defer cancel()
	case "close":
		bus = redis.openPatient(t, &c.objects)
		defer func() { must(t, bus.CloseWithin(churnPatience)) }()
	}

	var clients sync.WaitGroup
	for i := 0; i < churnAtOnce; i++ {
		clients.Add(1)
		go func() {
			defer clients.Done()
			if err := c.subscribe(ctx, bus); err != nil {
				t.Error(err)
			}
		}()
	}
	clients.Wait()
}

func (c *churn) run(t *testing.T, redis *server) {
	const groupReader = 1 // a connection that the bus opens for its first group
	bus := redis.openPatient(t, new(tokens))
	defer func() { must(t, bus.CloseWithin(churnPatience)) }()
	goroutines, files := runtime.NumGoroutine(), descriptors(t)+groupReader

	for i := 0; i < churnRounds; i++ {
		c.round(t, redis, bus)
	}

	fallsTo(t, "goroutines", goroutines, runtime.NumGoroutine)
	fallsTo(t, "descriptors", files, func() int { return descriptors(t) })
	fallsTo(t, "handlers, contexts or buses", 0, func() int { return int(c.objects.alive.Load()) })
}

func TestEndedSubscriptionsAreReleased(t *testing.T) {
	redis := newServer(t)
	for kind, options := range map[string][]evbus.Option{
		"plain":   nil,
		"group":   {evbus.Timeout(time.Hour)},
		"claim":   {evbus.Workers(2)},
		"durable": nil,
		"leader":  nil,
	} {
		for receiver, isChannel := range map[string]bool{"handler": false, "channel": true} {
			for _, ending := range []string{"cancel", "limit", "close"} {
				row := &churn{kind: kind, options: options, isChannel: isChannel, ending: ending}
				t.Run(kind+"/"+receiver+"/"+ending, func(t *testing.T) { row.run(t, redis) })
			}
		}
	}
}

func TestUnreadChannelOfAClosedBusKeepsNoDescriptor(t *testing.T) {
	files := descriptors(t)
	bus := open(t, map[string]string{})
	sub, _ := listen(t, bus, "a")
	must(t, bus.Publish("a", nil))
	must(t, bus.CloseWithin(churnPatience))

	fallsTo(t, "descriptors", files, func() int { return descriptors(t) })
	equal(t, take(t, sub.Events()).Type, "a")
}

func TestHandlerContextOutlivesItsSubscription(t *testing.T) {
	for _, watchesEarly := range []bool{false, true} {
		bus := open(t, map[string]string{})
		parent, cancel := context.WithCancel(background)
		goroutines, contexts := runtime.NumGoroutine(), make(chan context.Context, 1)
		var done <-chan struct{}
		must(t, bus.Handle(parent, "a", func(ctx context.Context, _ *evbus.Event) error {
			if watchesEarly {
				done = ctx.Done()
			}
			contexts <- ctx
			return nil
		}, evbus.Set("limit", "1")))
		must(t, bus.Publish("a", nil))
		ctx := <-contexts
		fallsTo(t, "goroutines", goroutines, runtime.NumGoroutine)

		must(t, ctx.Err())
		select {
		case <-done:
			t.Fatal("the channel from before the end is closed")
		case <-ctx.Done():
			t.Fatal("the context has ended")
		default:
		}

		cancel()
		is(t, ctx.Err(), context.Canceled)
		<-ctx.Done()
	}
}
