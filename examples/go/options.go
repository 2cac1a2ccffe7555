//go:build cgo

package evbus

import (
	"strconv"
	"strings"
	"time"
)

// Option changes a subscription. "man 3 evbus_subscribe" has the details of each. A nil Option is ignored.
type Option func(*options)

// options are those of the library, by key.
type options map[string]string

// Set sets an option of the library, such as size, full, scope or limit. The option resumable is refused.
func Set(key, value string) Option { return func(o *options) { (*o)[key] = value } }

// Group makes the subscription a member of a group: each event goes to one member, in whichever process,
// and comes again until one has handled it.
func Group(name string) Option { return Set("group", name) }

// Retries is how often a failed event is retried before a Group gives it up, or a Durable or Leader skips it.
// Without it, those two retry until the handler succeeds.
func Retries(n int) Option { return Set("retries", strconv.Itoa(n)) }

// RetryForever makes a Durable or Leader retry a failed event until it succeeds or is rejected.
func RetryForever() Option { return Set("retries", "forever") }

// Timeout fails an event of a Group that is not completed in time. The handler's context has this deadline until
// the event is completed, as by Event.Ack, and ends when the handler returns.
func Timeout(d time.Duration) Option { return Set("timeout", durationOption(atMost(d, longestWait))) }

// Durable continues where the last subscription with this name has stopped. With several Workers, that
// is the oldest event that was not completed, so later ones may be repeated.
func Durable(name string) Option { return Set("durable", name) }

// Leader delivers events only while this bus is the leader among those that use this name. See
// Subscription.Leading and Event.FencingToken.
func Leader(name string) Option { return Set("leader", name) }

// Claim delivers each event to one of the subscriptions with this name, the first to claim it.
func Claim(name string) Option { return Set("claim", name) }

// Poll also delivers an event "evbus.poll" at this interval while Redis is unreachable, so that the program
// can look for work itself. With Set("when", "always"), it does so all the time.
func Poll(interval time.Duration) Option { return Set("poll", durationOption(interval)) }

// From begins in the past: "all", "last", an age such as "1h", a time, or Event.Position.
// With Group, it applies only if the group is new.
func From(moment string) Option { return Set("from", moment) }

// Workers is how many events are handled at a time, in any order unless there is a Key. Default: one.
func Workers(n int) Option { return Set("concurrency", strconv.Itoa(n)) }

// Key keeps events with the same "type", "correlation", "source" or "attr:NAME" in order, one at a time,
// among the Workers and, in a Group with a pattern, among its members.
func Key(key string) Option { return Set("key", key) }

func newOptions(opts []Option) (options, error) {
	o := options{"concurrency": "1"}
	for _, option := range opts {
		if option != nil {
			option(&o)
		}
	}
	if o.has("ack") && o["ack"] != "explicit" {
		return nil, &Error{ErrInvalid, "the option ack has no effect; remove it: " +
			"a handler's result or Event.Ack completes an event"}
	}
	o["ack"] = "explicit"
	if o.number("concurrency") < 1 {
		return nil, &Error{ErrInvalid, "Workers: at least one must handle the events"}
	}
	if o.has("resumable") { // the library's error message would blame the option ack
		return nil, &Error{ErrNotSupported, "resumable is not supported: use Durable or From"}
	}
	return o, nil
}

func (o options) has(keys ...string) bool {
	for _, key := range keys {
		if _, ok := o[key]; ok {
			return true
		}
	}
	return false
}

func (o options) number(key string) int {
	n, _ := strconv.Atoi(o[key])
	return n
}

// duration returns 0 for an option that is not set. The library rejects invalid values.
func (o options) duration(key string) time.Duration {
	if days, err := strconv.Atoi(strings.TrimSuffix(o[key], "d")); err == nil {
		return time.Duration(days) * 24 * time.Hour
	}
	d, _ := time.ParseDuration(o[key])
	return d
}

func (o options) setDefault(key, value string) {
	if !o.has(key) {
		o[key] = value
	}
}

// needAck reports whether it matters to the library when the program has handled an event.
func (o options) needAck() bool { return o.has("group", "durable", "leader", "claim", "poll") }

// isSequential reports whether only one event at a time is handled.
func (o options) isSequential() bool { return o.number("concurrency") == 1 }

// maxConcurrency is the library's limit.
const maxConcurrency = 100000

// forHandler adds the defaults of a subscription with a handler.
func (o options) forHandler() {
	if o.isSequential() {
		o.setDefault("batch", strconv.Itoa(batchSize))
	} else {
		o.setDefault("key", "none")
	}
}

// forChannel adds the defaults of a subscription with a channel.
func (o options) forChannel(queueSize string) error {
	if !o.isSequential() && (!o.needAck() || o.has("group")) {
		return &Error{ErrInvalid, "Workers has no effect on a plain channel or on that of a Group; " +
			"use Handle, or receive in several goroutines"}
	}

	switch {
	case !o.needAck():
		o["concurrency"] = "1"
		o.setDefault("batch", strconv.Itoa(batchSize))
	case o.has("group"):
		o.setDefault("size", queueSize)
		if size := o.number("size"); size > maxConcurrency {
			o["concurrency"] = strconv.Itoa(maxConcurrency)
		} else if size > 0 {
			o["concurrency"] = o["size"]
		}
	}
	if !o.isSequential() {
		o.setDefault("key", "none")
	}
	return nil
}

func (o options) String() string {
	var all strings.Builder
	for key, value := range o {
		all.WriteString(key + "='" + strings.ReplaceAll(value, "'", "''") + "' ")
	}
	return all.String()
}
