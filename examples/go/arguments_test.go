package evbus_test

import (
	"bytes"
	"context"
	"errors"
	"math"
	"strings"
	"testing"
	"time"

	"evbus"
)

// logOf returns what f has logged.
func logOf(f func()) string {
	var lines bytes.Buffer
	previous := evbus.Log.Writer()
	evbus.Log.SetOutput(&lines)
	f()
	evbus.Log.SetOutput(previous)
	return lines.String()
}

func TestArguments(t *testing.T) {
	const month = 30 * 24 * time.Hour
	bus := open(t, map[string]string{"redis.url": "memory://", "log.level": "error"})
	publish := func(event evbus.Event) {
		event.Type = "a"
		must(t, bus.PublishEvent(&event, 0))
	}
	type optional struct {
		Name string `json:",omitempty"`
	}

	evbus.ForgetWarnings()
	equal(t, logOf(func() {
		for _, data := range []any{struct{}{}, map[string]int{}, &optional{}, struct{ optional }{}, time.Now()} {
			must(t, bus.Publish("a", data))
		}
		publish(evbus.Event{Delay: month})
		listen(t, bus, "b", evbus.Claim("claim"), evbus.Workers(2))
		must(t, bus.Handle(background, "question", func(_ context.Context, request *evbus.Event) error {
			return request.Reply(nil)
		}, evbus.Group("crew"), evbus.Timeout(math.MaxInt64)))

		ctx, cancel := context.WithTimeout(background, month)
		defer cancel()
		_, err := bus.Request(ctx, "unheard", nil)
		is(t, err, evbus.ErrNoResponder)
	}), "")

	for warning, call := range map[string]func(){
		"data of type *errors.errorString": func() { must(t, bus.Publish("a", errors.New("canary"))) },
		"attribute of type *bytes.Buffer": func() {
			must(t, new(evbus.Event).SetAttr("a", bytes.NewBufferString("canary")))
		},
		"Event.Delay":     func() { publish(evbus.Event{Delay: month, Due: time.Now()}) },
		"Event.Deadline":  func() { publish(evbus.Event{Deadline: time.Now()}) },
		"Event.CauseID":   func() { publish(evbus.Event{CauseID: "canary"}) },
		"Workers":         func() { listen(t, bus, "b", evbus.Workers(2)) },
		"option ack":      func() { listen(t, bus, "b", evbus.Set("ack", "canary")) },
		"Nack: the delay": func() { _ = new(evbus.Event).Nack(month) },
	} {
		lines := logOf(func() { call(); call() })
		if strings.Count(lines, warning) != 1 || strings.Contains(lines, "canary") {
			t.Errorf("%s: the log has %q", warning, lines)
		}
	}
}
