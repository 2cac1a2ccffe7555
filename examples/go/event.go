package evbus

// #include <evbus.h>
import "C"

import (
	"encoding/json"
	"strconv"
	"time"
)

// Event is an event to be published, or one that has come. Publishing needs the type alone.
type Event struct {
	Type        string
	Data        []byte // JSON, or any bytes if Binary is set
	Binary      bool
	Attrs       map[string]string // as text; see SetAttr and AttrJSON for other values
	ID          string            // default: a new one
	Source      string            // name of the publisher; default: the setting bus.name
	Version     string            // of the schema of the data
	Correlation string            // the same for all events of one matter; default: ID
	Time        time.Time
	TTL         time.Duration // longest wait for Redis
	Delay       time.Duration // of an event to be published: Redis keeps it so long before
	Due         time.Time     // the same as a point in time; it overrides Delay

	// of events that have come
	Node     string // the bus that published it; empty for other software
	Position string // in the history; PublishReport sets it in the program's own events
	CauseID  string // of the event that caused it, if any
	Attempt  int    // of a Group, Durable or Leader: 1 for the first delivery
	Origin   Origin
	Deadline time.Time // of a request; zero if it has none

	typed  map[string]string // the JSON of attributes that are not strings
	handle *handle           // nil unless the library's event is still needed

	hasOwnPosition bool // PublishReport has set Position

	isJob bool  // a Group has delivered it
	cause input // set by SetCause

	received *causeIDs // its own ids when it arrived with a CauseID, or nil
}

// Origin is how an event has arrived.
type Origin int

const (
	OriginLocal  Origin = iota // from this process
	OriginRedis                // live from Redis
	OriginReplay               // from the history
)

// NewEvent returns an event whose data is encoded as by Bus.Publish. Set further fields, such as Delay or ID, and pass
// it to PublishEvent, PublishContext, PublishReport or RequestEvent. It fails only if the data cannot be encoded.
func NewEvent(eventType string, data any) (*Event, error) {
	event := &Event{Type: eventType}
	var err error
	switch data := data.(type) {
	case nil:
	case []byte:
		event.Data, event.Binary = data, true
	case json.RawMessage:
		event.Data = data
	default:
		event.Data, err = marshal("data", data)
	}
	if err != nil {
		return nil, err
	}
	return event, nil
}

// Decode decodes the JSON data of the event into v, like json.Unmarshal. In an any, such as a field or a member
// of a map[string]any, an integer that a float64 would round, such as a 64-bit id, becomes a json.Number. That
// excludes types with an UnmarshalJSON method, and values to which an any pointed before the call.
// Decode an id into an int64 if you can: int64(f) changes some that arrive as a float64.
func (e *Event) Decode(v any) error { return unmarshal(e.Data, v) }

// SetAttr sets an attribute to a string, or to any other value that can be encoded as JSON.
func (e *Event) SetAttr(name string, value any) error {
	encoded, err := marshal("an attribute", value)
	if err != nil {
		return err
	}
	if encoded[0] != '"' {
		e.setAttr(name, string(encoded), true)
		return nil
	}
	var plain string
	err = json.Unmarshal(encoded, &plain)
	e.setAttr(name, plain, false)
	return err
}

func (e *Event) setAttr(name, value string, isJSON bool) {
	if e.Attrs == nil {
		e.Attrs = map[string]string{}
	}
	e.Attrs[name] = value
	if !isJSON {
		delete(e.typed, name)
		return
	}
	if e.typed == nil {
		e.typed = map[string]string{}
	}
	e.typed[name] = value
}

// isTyped is false once the program has assigned other text to the attribute in Attrs.
func (e *Event) isTyped(name string) bool {
	value, ok := e.typed[name]
	return ok && value == e.Attrs[name]
}

// AttrJSON returns an attribute as JSON, which distinguishes 7 from "7", or nil if it is not set.
func (e *Event) AttrJSON(name string) json.RawMessage {
	value, ok := e.Attrs[name]
	if !ok {
		return nil
	}
	if e.isTyped(name) {
		return json.RawMessage(value)
	}
	quoted, _ := json.Marshal(value)
	return quoted
}

// SetCause copies the correlation id and the trace attributes of the event that has caused this one. If the
// cause comes from a Group, Claim, Durable or Leader, this event is its follow-up: publish it before the cause is
// acknowledged. See "man 7 evbus_languages".
func (e *Event) SetCause(cause *Event) {
	e.Correlation, e.cause = cause.Correlation, cause.input()
	e.cause.ids = cause.causeIDs()
	for _, name := range traceAttrs {
		if value, ok := cause.Attrs[name]; ok {
			e.setAttr(name, value, false)
		}
	}
}

func (e *Event) input() input { return input{handle: e.handle, isJob: e.isJob} }

// FencingToken returns the token that a Leader's events carry, or 0: see "man 7 evbus_groups".
func (e *Event) FencingToken() int64 {
	token, _ := strconv.ParseInt(e.Attrs["evbus.fence"], 10, 64)
	return token
}

// toC makes an event of the library, which the caller releases.
func (e *Event) toC() (*C.evbus_event, error) {
	if err := check(e.Type, e.ID, e.Source, e.Version, e.Correlation); err != nil {
		return nil, err
	}
	if err := e.checkFields(); err != nil {
		return nil, err
	}
	var raw *C.evbus_event
	err := made(func() bool { raw = C.evbus_event_new(text(e.Type)); return raw != nil })
	if err == nil {
		err = e.fill(raw)
	}
	if err != nil {
		C.evbus_event_unref(raw)
		return nil, err
	}
	return raw, nil
}

func (e *Event) fill(raw *C.evbus_event) error {
	for _, field := range []struct {
		isSet bool
		set   func() C.int
	}{
		{e.Binary, func() C.int { return C.evbus_event_set_bytes(raw, pointer(e.Data), C.size_t(len(e.Data))) }},
		{!e.Binary && len(e.Data) > 0, func() C.int {
			return C.evbus_event_set_json(raw, (*C.char)(pointer(e.Data)), C.size_t(len(e.Data)))
		}},
		{e.ID != "", func() C.int { return C.evbus_event_set_id(raw, text(e.ID)) }},
		{e.Source != "", func() C.int { return C.evbus_event_set_source(raw, text(e.Source)) }},
		{e.Version != "", func() C.int { return C.evbus_event_set_version(raw, text(e.Version)) }},
		{e.Correlation != "", func() C.int { return C.evbus_event_set_correlation(raw, text(e.Correlation)) }},
		{e.keepsCauseID(), func() C.int { return C.evbus_event_set_cause_id(raw, text(e.CauseID)) }},
		{!e.Time.IsZero(), func() C.int { return C.evbus_event_set_time_us(raw, C.int64_t(e.Time.UnixMicro())) }},
		{e.TTL != 0, func() C.int { return C.evbus_event_set_ttl(raw, millis(e.TTL)) }},
		{e.Delay != 0, func() C.int { return C.evbus_event_set_delay(raw, millis(e.Delay)) }},
		{!e.Due.IsZero(), func() C.int { return C.evbus_event_set_due_us(raw, C.int64_t(e.Due.UnixMicro())) }},
	} {
		if field.isSet {
			if _, err := call(field.set); err != nil {
				return err
			}
		}
	}
	for name, value := range e.Attrs {
		if err := check(name, value); err != nil {
			return err
		}
		_, err := call(func() C.int {
			if e.isTyped(name) {
				return C.evbus_event_set_attr_json(raw, text(name), text(value))
			}
			return C.evbus_event_set_attr(raw, text(name), text(value))
		})
		if err != nil {
			return err
		}
	}
	return nil
}
