package evbus

// #include <evbus.h>
import "C"

import "strings"

var traceAttrs = [...]string{"traceparent", "tracestate"}

// causeIDs is what a handler's event passes on with the setting correlation.inherit. It is a copy, because the
// handler may change the event, and an early Ack releases the library's.
type causeIDs struct {
	id          string
	correlation string
	trace       [len(traceAttrs)]string
}

// causeIDs returns nil for a system event.
func (e *Event) causeIDs() *causeIDs {
	if strings.HasPrefix(e.Type, "evbus.") {
		return nil
	}
	ids := &causeIDs{id: e.ID, correlation: e.Correlation}
	for i, name := range traceAttrs {
		ids.trace[i] = e.Attrs[name]
	}
	return ids
}

// keepsCauseID reports whether this is a received or parsed event that has no new ID, Correlation or cause.
func (e *Event) keepsCauseID() bool {
	return e.received != nil && e.CauseID != "" && e.cause.ids == nil &&
		e.ID == e.received.id && e.Correlation == e.received.correlation
}

// passOn sets the ids in raw, the library's form of event, unless that is in another flow. The ids of SetCause
// take precedence. As in C, an attribute that does not fit is left out. ids may be nil.
func (ids *causeIDs) passOn(event *Event, raw *C.evbus_event) {
	if event.cause.ids != nil {
		ids = event.cause.ids
	}
	if ids == nil || event.keepsCauseID() {
		return
	}
	isNamed := ids == event.cause.ids
	if event.Correlation == "" {
		C.evbus_event_set_correlation(raw, text(ids.correlation))
	} else if event.Correlation != ids.correlation {
		return
	}
	if isForwarded := event.Correlation != "" && event.ID == ids.id && !isNamed; !isForwarded {
		C.evbus_event_set_cause_id(raw, text(ids.id))
	}
	if isNamed && event.Correlation != "" { // SetCause has copied the trace, and the program may have removed it
		return
	}
	for i, name := range traceAttrs {
		if ids.trace[i] != "" && event.Attrs[traceAttrs[0]] == "" {
			C.evbus_event_set_attr(raw, text(name), text(ids.trace[i]))
		}
	}
}
