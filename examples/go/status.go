package evbus

// #include <evbus.h>
import "C"

import "encoding/json"

// Version is that of the library, such as "0.18.0".
func Version() string { return C.GoString(C.evbus_version()) }

// read returns what f reads from the bus, or the zero value after Close.
func read[T any](b *Bus, f func(*C.evbus) T) (value T) {
	_ = b.with(func(bus *C.evbus) error { value = f(bus); return nil })
	return value
}

// takeText copies and frees a string that the library has allocated.
func takeText(chars *C.char) string {
	defer C.evbus_string_free(chars)
	return C.GoString(chars)
}

// Node is the unique id of the bus.
func (b *Bus) Node() string {
	return read(b, func(bus *C.evbus) string { return C.GoString(C.evbus_node(bus)) })
}

// Mode is "hybrid", "redis-only", "local-only", "degraded" (Redis is unreachable) or "closed".
func (b *Bus) Mode() string {
	mode := read(b, func(bus *C.evbus) C.int { return C.evbus_mode(bus) })
	return C.GoString(C.evbus_mode_name(mode))
}

// Ready reports whether the process may be given traffic: see "man 3 evbus_health".
func (b *Bus) Ready() bool {
	return read(b, func(bus *C.evbus) bool { return C.evbus_ready(bus) == 1 })
}

// Health is the state of the bus as JSON, for a health check: see "man 3 evbus_health".
func (b *Bus) Health() json.RawMessage {
	return read(b, func(bus *C.evbus) []byte { return []byte(takeText(C.evbus_health_json(bus))) })
}

// Stats are the counters of the bus as JSON.
func (b *Bus) Stats() json.RawMessage {
	return read(b, func(bus *C.evbus) []byte { return []byte(takeText(C.evbus_stats_json(bus))) })
}

// Metrics are the counters of the bus as Prometheus reads them.
func (b *Bus) Metrics() []byte { return Metrics(b) }

// Metrics are the counters of several buses in one text for Prometheus. Closed buses are left out.
func Metrics(buses ...*Bus) []byte { return metrics(buses, nil) }

// metrics keeps one bus after another from being freed, and then reads them all.
func metrics(buses []*Bus, held []*C.evbus) (result []byte) {
	if len(buses) > 0 {
		if buses[0].with(func(bus *C.evbus) error { result = metrics(buses[1:], append(held, bus)); return nil }) != nil {
			return metrics(buses[1:], held)
		}
	} else if len(held) > 0 {
		result = []byte(takeText(C.evbus_metrics_text_many(&held[0], C.int(len(held)))))
	}
	return result
}
