package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"strconv"
	"strings"
	"syscall"
	"time"

	"evbus"
)

func (d *driver) gate(id string) chan struct{} {
	gate, _ := d.gates.LoadOrStore(id, make(chan struct{}))
	return gate.(chan struct{})
}

func isOpen(gate chan struct{}) bool {
	select {
	case <-gate:
		return true
	default:
		return false
	}
}

func (d *driver) handler(name string) func(context.Context, *evbus.Event) error {
	return func(ctx context.Context, event *evbus.Event) error {
		fields := []string{"start", name, event.ID, event.Type, strconv.Itoa(event.Attempt), formatData(event)}
		for name, value := range event.Attrs {
			if event.AttrJSON(name)[0] != '"' {
				name += ":"
			}
			fields = append(fields, "@"+name+"="+value)
		}
		say(fields...)
		for _, step := range strings.Split(event.Attrs["do"], ",") {
			if err := d.step(ctx, step, event); err != nil || step == "reject" || step == "postpone" {
				return err
			}
		}
		say("end", name, event.ID)
		return nil
	}
}

func (d *driver) step(ctx context.Context, step string, event *evbus.Event) error {
	switch step {
	case "hold":
		select {
		case <-d.gate(event.ID):
		case <-ctx.Done():
			return ctx.Err()
		}
	case "interrupt":
		if !isOpen(d.gate(event.ID)) {
			return syscall.Kill(syscall.Getpid(), syscall.SIGINT)
		}
	case "fail":
		return errors.New("broken " + event.ID)
	case "reject":
		return event.Reject("rejected " + event.ID)
	case "postpone":
		return event.Postpone(time.Hour)
	case "publish":
		return d.bus.PublishEvent(&evbus.Event{Type: "out", ID: event.ID}, 0)
	case "branch":
		out := &evbus.Event{Type: "out", ID: event.ID}
		out.SetCause(event)
		out.Correlation, out.Attrs = "own", map[string]string{"traceparent": "own"}
		return d.bus.PublishEvent(out, 0)
	case "correlate":
		return d.bus.PublishEvent(&evbus.Event{Type: "out", ID: event.ID, Correlation: event.Correlation}, 0)
	case "batch":
		return d.bus.PublishEvent(&evbus.Event{Type: "out"}, evbus.Batch)
	case "ask":
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		_, err := d.bus.RequestEvent(ctx, &evbus.Event{Type: "ask", Attrs: map[string]string{"do": "reply"}})
		return err
	case "confirm":
		_, err := d.bus.PublishReport(ctx, &evbus.Event{Type: "out", ID: event.ID}, 0)
		return err
	case "await":
		return d.bus.PublishContext(ctx, &evbus.Event{Type: "out", ID: event.ID}, 0)
	case "gather":
		result := make(chan error)
		go func() { result <- d.step(ctx, "await", &evbus.Event{ID: event.ID + "-0"}) }()
		err := d.step(ctx, "await", &evbus.Event{ID: event.ID + "-1"})
		if other := <-result; other != nil {
			return other
		}
		return err
	case "delegate":
		out, result := &evbus.Event{Type: "out", ID: event.ID}, make(chan error)
		out.SetCause(event)
		go func() { result <- d.bus.PublishEvent(out, 0) }()
		return <-result
	case "reply":
		return reply(event)
	}
	return nil
}

func reply(request *evbus.Event) error {
	if request.Binary {
		return request.Reply(request.Data)
	}
	if len(request.Data) == 0 {
		return request.Reply(nil)
	}
	var value any
	decoder := json.NewDecoder(bytes.NewReader(request.Data))
	decoder.UseNumber()
	if err := decoder.Decode(&value); err != nil {
		return err
	}
	return request.Reply(&value) // a nil value is null, not the absence of data
}
