//go:build cgo

package evbus

import (
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"sync"
	"time"
)

// This file handles the arguments that cannot take effect as they were given.

// The library's limits.
const (
	longestWait    = math.MaxInt32 * time.Millisecond
	longestRequest = 24 * time.Hour
)

var loggedWarnings sync.Map

// warnOnce logs each message once. A message names a parameter and a kind of value, never the value itself.
func warnOnce(message string) {
	if _, isLogged := loggedWarnings.LoadOrStore(message, nil); !isLogged {
		LogLine(LogWarning, message)
	}
}

func atMost(d, limit time.Duration) time.Duration {
	if d > limit {
		return limit
	}
	return d
}

func warnOfLongDelay(method string, delay time.Duration) {
	if delay > longestWait {
		warnOnce(method + ": the delay is shortened to 24.8 days; for a longer one, publish an event with a Delay")
	}
}

// marshal is json.Marshal, with a warning if that drops all of the value's content.
func marshal(parameter string, value any) ([]byte, error) {
	encoded, err := json.Marshal(value)
	if string(encoded) == "{}" && hasOnlyUnexportedFields(value) {
		warnOnce(fmt.Sprintf("%s of type %T has no exported fields and is sent as {}; "+
			"export them, or pass a string such as the result of Error or String", parameter, value))
	}
	return encoded, err
}

func hasOnlyUnexportedFields(value any) bool {
	switch value.(type) {
	case json.Marshaler, interface{ ProtoMessage() }: // these are empty on purpose
		return false
	}

	structure := reflect.Indirect(reflect.ValueOf(value)).Type()
	if structure.Kind() != reflect.Struct || structure.Size() == 0 {
		return false
	}
	for _, field := range reflect.VisibleFields(structure) {
		if field.IsExported() {
			return false
		}
	}
	return true
}

func (e *Event) warnOfIgnoredFields() {
	if e.Delay != 0 && !e.Due.IsZero() {
		warnOnce("Event.Delay is ignored because Due is set; set only one of them")
	}
	if e.CauseID != "" && e.received == nil {
		warnOnce("Event.CauseID is not sent; use SetCause")
	}
	if !e.Deadline.IsZero() && e.handle == nil && e.Node == "" { // a received request may be forwarded
		warnOnce("Event.Deadline is not sent; set TTL, or give RequestEvent a context with a deadline")
	}
}
