// Driver runs the commands of the conformance suite: see tests/bindings/conformance/README.md.
package main

import (
	"bufio"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"evbus"
)

const timeout = 30 * time.Second

var codes = map[evbus.Code]string{
	evbus.ErrMemory: "ENOMEM", evbus.ErrInvalid: "EINVAL", evbus.ErrTimeout: "ETIMEDOUT", evbus.ErrAway: "EAWAY",
	evbus.ErrFull: "EFULL", evbus.ErrTooBig: "ETOOBIG", evbus.ErrClosed: "ECLOSED", evbus.ErrNotFound: "ENOENT",
	evbus.ErrParse: "EPARSE", evbus.ErrTLS: "ETLS", evbus.ErrAuth: "EAUTH", evbus.ErrDenied: "EDENIED",
	evbus.ErrNotSupported: "ENOTSUP", evbus.ErrDeadlock: "EDEADLK", evbus.ErrFork: "EFORK",
	evbus.ErrNoResponder: "ENORESPONDER", evbus.ErrRemote: "EREMOTE", evbus.ErrSystem: "ESYS",
	evbus.ErrPartial: "EPARTIAL",
}

type subscription struct {
	*evbus.Subscription
	cancel context.CancelFunc
}

type driver struct {
	bus      *evbus.Bus
	subs     map[string]subscription
	password atomic.Value
	gates    sync.Map // by event id: a channel that "open" closes
}

func main() {
	stop, done := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	d := &driver{subs: map[string]subscription{}}
	var err error
	if d.bus, err = d.config(os.Args[1:]).Open(); err != nil {
		log.Fatal(err)
	}
	say("ready")
	go func() { d.serve(); done() }()
	<-stop.Done()
	say("closing")
	if err := d.bus.CloseWithin(timeout); err != nil {
		log.Fatal(err)
	}
}

func say(fields ...string) { fmt.Println(strings.Join(fields, "\t")) }

func (d *driver) config(arguments []string) evbus.Config {
	config := evbus.Config{Settings: map[string]string{}}
	for _, argument := range arguments {
		switch key, value, _ := strings.Cut(argument, "="); key {
		case "@file":
			config.File = value
		case "@env":
			config.EnvPrefix = value
		case "@password":
			d.password.Store(value)
			config.Password = func() (string, error) { return d.password.Load().(string), nil }
		case "@log":
			evbus.LogLine = func(_ evbus.LogLevel, line string) { say("log", line) }
		case "@trace":
			config.Trace = trace(value)
		default:
			config.Settings[key] = value
		}
	}
	return config
}

func trace(parent string) evbus.Trace {
	return evbus.Trace{
		Publish: func(_ context.Context, event *evbus.Event) func(error) {
			event.Attrs["traceparent"] = parent
			return nil
		},
		Handle: func(ctx context.Context, event *evbus.Event) (context.Context, func(error)) {
			return ctx, func(err error) {
				say("trace", event.Attrs["traceparent"], map[bool]string{true: "ok", false: "failed"}[err == nil])
			}
		},
	}
}

func (d *driver) serve() {
	lines := bufio.NewScanner(os.Stdin)
	lines.Buffer(nil, 8<<20)
	for lines.Scan() {
		fields := strings.Split(lines.Text(), "\t")
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		result, err := d.run(ctx, fields[0], fields[1:])
		cancel()
		if err != nil {
			var code evbus.Code
			errors.As(err, &code)
			say("error", codes[code], err.Error())
		} else {
			say(append([]string{"ok"}, resultFields(result)...)...)
		}
	}
}

func resultFields(result any) (fields []string) {
	switch result := result.(type) {
	case nil:
	case bool:
		fields = []string{map[bool]string{true: "1", false: "0"}[result]}
	case []string:
		fields = result
	case []*evbus.Event:
		for _, event := range result {
			fields = append(fields, event.ID)
		}
	default:
		fields = []string{fmt.Sprint(result)}
	}
	return fields
}

func (d *driver) run(ctx context.Context, command string, args []string) (any, error) {
	switch command {
	case "subscribe", "respond":
		ctx, cancel := context.WithCancel(context.Background())
		sub, err := d.bus.Consume(ctx, args[1], d.handler(args[0]), options(args[2:])...)
		d.subs[args[0]] = subscription{sub, cancel}
		return nil, err
	case "connected":
		return nil, d.bus.Wait(ctx)
	case "open":
		if gate := d.gate(args[0]); !isOpen(gate) {
			close(gate)
		}
		return nil, nil
	case "cancel", "unsubscribe":
		d.subs[args[0]].cancel()
		<-d.subs[args[0]].Done()
		return nil, nil
	case "loop":
		ctx, cancel := context.WithCancel(context.Background())
		sub, err := d.bus.Listen(ctx, args[1], loopOptions(args[2:])...)
		d.subs[args[0]] = subscription{sub, cancel}
		if err != nil {
			return nil, err
		}
		fallthrough
	case "join":
		go d.loop(args[0], d.subs[args[0]])
		return nil, nil
	case "stat":
		s := d.subs[args[0]].Stats()
		return map[string]any{"delivered": s.Delivered, "failed": s.Failed, "dropped": s.Dropped, "polled": s.Polled,
			"queued": s.Queued, "peak": s.Peak, "leading": s.Leading, "slow": s.Slow}[args[1]], nil
	case "publish", "report", "request":
		return d.publish(ctx, command, parseEvent(args))
	case "flush":
		return nil, d.bus.Flush(ctx)
	case "unschedule":
		return d.bus.Cancel(ctx, args[0], args[1])
	case "history":
		return d.bus.History(ctx, strings.Join(args, " "))
	case "dead":
		return d.dead(ctx, args[0], args[1])
	case "groups":
		groups, err := d.bus.Groups(ctx, "")
		encoded, _ := json.Marshal(groups)
		return string(encoded), err
	case "group":
		return d.group(ctx, args[0], args[1], args[2], args[3:])
	case "lock":
		return d.bus.Claim(ctx, args[0], 0)
	case "unlock":
		return nil, d.bus.Release(args[0])
	case "metrics":
		return strings.Split(string(d.bus.Metrics()), "\n"), nil
	case "password":
		d.password.Store(args[0])
		return nil, nil
	case "reconnect":
		return nil, d.bus.Reconnect()
	case "ready":
		return d.bus.Ready(), nil
	}
	panic("unknown command: " + command)
}

func options(pairs []string) (all []evbus.Option) {
	for _, pair := range pairs {
		key, value, _ := strings.Cut(pair, "=")
		all = append(all, evbus.Set(key, value))
	}
	return all
}

// loopOptions leaves a group's concurrency to the goroutines that receive from its channel.
func loopOptions(pairs []string) []evbus.Option {
	all := options(pairs)
	for _, pair := range pairs {
		if strings.HasPrefix(pair, "group=") {
			return append(all, evbus.Workers(1))
		}
	}
	return all
}

func (d *driver) loop(name string, sub subscription) {
	defer say("left", name)
	defer sub.cancel()
	for event := range sub.Events() {
		if err := d.handler(name)(context.Background(), event); err != nil {
			_ = event.Fail(-1, err.Error())
		} else if event.Attrs["leave"] != "" {
			_ = event.Return()
			break
		} else {
			_ = event.Ack()
		}
	}
}

func (d *driver) publish(ctx context.Context, command string, event *evbus.Event) (any, error) {
	switch command {
	case "report":
		report, err := d.bus.PublishReport(ctx, event, 0)
		return map[bool]string{true: "duplicate", false: "acked"}[report.Duplicate], err
	case "request":
		reply, err := d.bus.RequestEvent(ctx, event)
		if err != nil {
			return nil, err
		}
		return formatData(reply), nil
	}
	return nil, d.bus.PublishEvent(event, 0)
}

func (d *driver) dead(ctx context.Context, verb, eventType string) (bool, error) {
	letters, err := d.bus.History(ctx, "dead=yes type="+eventType)
	if len(letters) == 0 {
		return false, err
	}
	if verb == "retry" {
		return d.bus.RetryDead(ctx, letters[0])
	}
	return d.bus.DropDead(ctx, letters[0])
}

func (d *driver) group(ctx context.Context, verb, eventType, group string, limit []string) (any, error) {
	switch verb {
	case "pause":
		return d.bus.PauseGroup(ctx, eventType, group)
	case "resume":
		return d.bus.ResumeGroup(ctx, eventType, group)
	case "purge":
		return d.bus.PurgeGroup(ctx, eventType, group)
	case "delete":
		return d.bus.DeleteGroup(ctx, eventType, group)
	}
	return d.bus.LimitGroup(ctx, eventType, group, number(limit[0]))
}

func number(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}

func parseEvent(args []string) *evbus.Event {
	event := &evbus.Event{Type: args[0]}
	switch form, data, _ := strings.Cut(args[1], ":"); form {
	case "json":
		event.Data = []byte(data)
	case "bytes":
		event.Data, _ = hex.DecodeString(data)
		event.Binary = true
	}
	for _, field := range args[2:] {
		switch key, value, _ := strings.Cut(field, "="); {
		case key == "id":
			event.ID = value
		case key == "delay":
			event.Delay = time.Duration(number(value)) * time.Millisecond
		case key == "due":
			event.Due = time.UnixMilli(number(value))
		case strings.HasSuffix(key, ":"):
			_ = event.SetAttr(key[1:len(key)-1], json.RawMessage(value))
		default:
			_ = event.SetAttr(key[1:], value)
		}
	}
	return event
}

func formatData(event *evbus.Event) string {
	switch {
	case event.Binary:
		return "bytes:" + hex.EncodeToString(event.Data)
	case len(event.Data) == 0:
		return "none"
	}
	return "json:" + string(event.Data)
}
