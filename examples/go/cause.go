package evbus

// #include <evbus.h>
import "C"

import "strings"

var traceAttrs = [...]string{"traceparent", "tracestate"}

// causeIDs is what a handler's event passes on with the setting correlation.inherit. It is a copy, because the
// handler may change the event, and an early Ack releases the library's.
type causeIDs struct {
	correlation string
	trace       [len(traceAttrs)]string
}

// causeIDs returns nil for a system event.
func (e *Event) causeIDs() *causeIDs {
	if strings.HasPrefix(e.Type, "evbus.") {
		return nil
	}
	ids := &causeIDs{correlation: e.Correlation}
	for i, name := range traceAttrs {
		ids.trace[i] = e.Attrs[name]
	}
	return ids
}

// passOn sets the ids in raw, the library's form of event, unless that has its own. As in C, an attribute that does
// not fit is left out. ids may be nil.
func (ids *causeIDs) passOn(event *Event, raw *C.evbus_event) {
	if ids == nil || event.Correlation != "" {
		return
	}
	C.evbus_event_set_correlation(raw, text(ids.correlation))
	for i, name := range traceAttrs {
		if ids.trace[i] != "" && event.Attrs[traceAttrs[0]] == "" {
			C.evbus_event_set_attr(raw, text(name), text(ids.trace[i]))
		}
	}
}
