package evbus_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"reflect"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"evbus"
)

func TestArguments(t *testing.T) {
	const month = 30 * 24 * time.Hour
	bus := open(t, map[string]string{"redis.url": "memory://", "log.level": "error"})
	publish := func(event evbus.Event) error {
		event.Type = "a"
		return bus.PublishEvent(&event, 0)
	}
	subscribe := func(option evbus.Option) error {
		_, err := bus.Listen(background, "b", option)
		return err
	}
	type optional struct {
		Name string `json:",omitempty"`
	}
	type guarded struct {
		sync.Mutex
		Err    error
		Hidden error `json:"-"`
		At     time.Time
		Empty  struct{}
	}

	locked := &guarded{Hidden: errors.New("canary"), At: time.Now()}
	locked.Lock()
	for _, data := range []any{struct{}{}, map[string]int{}, &optional{}, struct{ optional }{}, time.Now(), locked} {
		must(t, bus.Publish("a", data))
	}
	must(t, publish(evbus.Event{Delay: month}))
	listen(t, bus, "b", evbus.Claim("claim"), evbus.Workers(2))
	must(t, bus.Handle(background, "question", func(_ context.Context, request *evbus.Event) error {
		return request.Reply(nil)
	}, evbus.Group("crew"), evbus.Timeout(math.MaxInt64)))

	ctx, cancel := context.WithTimeout(background, month)
	defer cancel()
	_, err := bus.Request(ctx, "unheard", nil)
	is(t, err, evbus.ErrNoResponder)

	nested := map[string]any{"results": []*guarded{{Err: fmt.Errorf("canary: %w", err)}}}
	for message, err := range map[string]error{
		"data: a value of type errors.errorString": bus.Publish("a", errors.New("canary")),
		"data: a value of type fmt.wrapError":      bus.Publish("a", nested),
		"attribute: a value of type bytes.Buffer":  new(evbus.Event).SetAttr("a", bytes.NewBufferString("canary")),
		"Event.Delay":         publish(evbus.Event{Delay: month, Due: time.Now()}),
		"Event.Deadline":      publish(evbus.Event{Deadline: time.Now()}),
		"Event.CauseID":       publish(evbus.Event{CauseID: "canary"}),
		"wrong unit":          publish(evbus.Event{Due: time.UnixMilli(time.Now().Unix())}),
		"Workers":             subscribe(evbus.Workers(2)),
		"option ack":          subscribe(evbus.Set("ack", "canary")),
		"Nack: the delay":     new(evbus.Event).Nack(month),
		"Fail: the delay":     new(evbus.Event).Fail(month, "canary"),
		"Postpone: the delay": new(evbus.Event).Postpone(month),
	} {
		is(t, err, evbus.ErrInvalid)
		if !strings.Contains(err.Error(), message) || strings.Contains(err.Error(), "canary") {
			t.Errorf("%s: the error is %q", message, err)
		}
	}
}

func TestDecodeRoundsNoInteger(t *testing.T) {
	event := evbus.Event{Data: []byte(`{"ids":[9007199254740993,9007199254740991],"ratio":0.12345678901234568}`)}
	var data map[string]any
	must(t, event.Decode(&data))
	want := map[string]any{"ids": []any{json.Number("9007199254740993"), float64(1<<53 - 1)}, "ratio": 0.12345678901234568}
	if !reflect.DeepEqual(data, want) {
		t.Errorf("the data is %#v", data)
	}
}

func TestDecodeFindsAnIntegerWhereverItStands(t *testing.T) {
	for _, id := range []string{"9007199254740993", "-9007199254740993", "10000000000000001", strings.Repeat("7", 40)} {
		for _, around := range []string{"N", "[N]", "[0.12345678901234568,N,1]", "{\"1234567890123456\":N}", "[\tN\r\n]"} {
			for padding := 0; padding <= 16; padding++ {
				text := strings.Repeat(" ", padding) + strings.Replace(around, "N", id, 1)
				var value any
				must(t, (&evbus.Event{Data: []byte(text)}).Decode(&value))
				if !strings.Contains(fmt.Sprint(value), id) {
					t.Errorf("%q became %v", text, value)
				}
			}
		}
	}
}

// The conversion of the README.
func TestTheTextOfAnIDIsExact(t *testing.T) {
	ids := []int64{7, 1<<53 + 1, 1152921504606847000, -1152921504606847000, 1 << 60, math.MaxInt64}
	for id := int64(1e16); id < 9e18; id += id / 64 {
		ids = append(ids, id, id-id%1000)
	}
	for _, want := range ids {
		var value any
		must(t, (&evbus.Event{Data: []byte(fmt.Sprint(want))}).Decode(&value))
		text, err := json.Marshal(value)
		must(t, err)
		if id, err := strconv.ParseInt(string(text), 10, 64); id != want {
			t.Errorf("%d became %d: %v", want, id, err)
		}
	}
}

func TestDecodeKeepsLargeIntegersInFields(t *testing.T) {
	type embedded struct{ Ref any }
	type order struct {
		embedded
		ID           int64
		Small, Unset any
		Extra        map[string]any
		Parts        map[string]order
		Next         []*order
	}
	event := evbus.Event{Data: []byte(strings.ReplaceAll(
		`{"ref":N,"id":N,"small":7,"extra":{"a":[N],"b":null},"parts":{"a":{"ref":N}},"next":[null,{"ref":N}]}`,
		"N", "9007199254740993"))}
	data := order{Unset: "kept"}
	must(t, event.Decode(&data))

	exact := json.Number("9007199254740993")
	part := order{embedded: embedded{exact}}
	want := order{
		embedded: embedded{exact}, ID: 1<<53 + 1, Small: 7.0, Unset: "kept",
		Extra: map[string]any{"a": []any{exact}, "b": nil}, Parts: map[string]order{"a": part}, Next: []*order{nil, &part},
	}
	if !reflect.DeepEqual(data, want) {
		t.Errorf("the data is %#v", data)
	}
}

func TestCloseWithinAPassedDeadlineDoesNotWait(t *testing.T) {
	bus := open(t, map[string]string{"bus.mode": "local-only", "log.level": "none"})
	started := make(chan struct{})
	must(t, bus.Handle(background, "a", func(ctx context.Context, _ *evbus.Event) error {
		close(started)
		<-ctx.Done()
		return nil
	}))
	must(t, bus.Publish("a", nil))
	<-started
	is(t, bus.CloseWithin(-time.Millisecond), evbus.ErrTimeout)
}
