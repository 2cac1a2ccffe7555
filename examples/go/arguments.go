//go:build cgo

package evbus

import (
	"math"
	"time"
)

// This file refuses the arguments that cannot take effect as they were given.

// The library's limits.
const (
	longestWait    = math.MaxInt32 * time.Millisecond
	longestRequest = 24 * time.Hour
)

func atMost(d, limit time.Duration) time.Duration {
	if d > limit {
		return limit
	}
	return d
}

func checkDelay(method string, delay time.Duration) error {
	if delay > longestWait {
		return &Error{ErrInvalid, method + ": the delay must be at most 24.8 days; " +
			"for a longer one, publish an event with a Delay"}
	}
	return nil
}

func (e *Event) checkFields() error {
	switch {
	case e.Delay != 0 && !e.Due.IsZero():
		return &Error{ErrInvalid, "Event.Delay conflicts with Due; set only one of them"}
	case e.CauseID != "" && e.received == nil:
		return &Error{ErrInvalid, "Event.CauseID cannot be sent; use SetCause"}
	case !e.Deadline.IsZero() && e.handle == nil && e.Node == "": // a received request may be forwarded
		return &Error{ErrInvalid, "Event.Deadline cannot be sent; set TTL, or give RequestEvent a context with a deadline"}
	}
	return nil
}
