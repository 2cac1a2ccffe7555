// Package evbustest runs tests without a Redis server, with simulated outages and time. See "man 3 evbus_memory".
package evbustest

// #cgo pkg-config: evbus
// #include <evbus_test.h>
// #include <stdlib.h>
import "C"

import (
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"
	"time"
	"unsafe"

	"evbus/internal/calls"
)

const (
	patience = 10 * time.Second // for a handler, as in the library
	cleanup  = time.Second      // for one whose context has ended
)

// Store is an in-process store. Call its methods from the test's goroutine: an error fails the test.
type Store struct {
	URL string // for the setting redis.url
	t   testing.TB
}

var stores atomic.Int64

// NewStore starts an empty store, and sets EVBUS_REDIS_URL to it until the test ends. All buses of a process
// share the simulated time, so the test cannot be parallel.
func NewStore(t testing.TB) *Store {
	t.Helper()
	s := &Store{URL: fmt.Sprintf("memory://evbustest-%d", stores.Add(1)), t: t}
	t.Setenv("EVBUS_REDIS_URL", s.URL)
	s.Restore()
	calls.Stores.Add(1)
	t.Cleanup(func() {
		calls.Stores.Add(-1)
		s.call(func(url *C.char) C.int { return C.evbus_memory_clear(url) })
	})
	return s
}

// Advance advances the time of all stores and buses, and waits for the handlers that become due. It does not
// wait for the readers of channels, and does not change Go's own clock.
func (s *Store) Advance(d time.Duration) {
	s.t.Helper()
	for left, more := d.Milliseconds(), true; more; {
		ended := calls.EndedEarly.Load()
		left = s.advancePart(left)
		more = left > 0 || ended != calls.EndedEarly.Load() // such a handler may have published
	}
}

// advancePart advances by a part of that time, and returns the rest.
func (s *Store) advancePart(ms int64) (left int64) {
	s.t.Helper()
	before := calls.Running()
	s.call(func(*C.char) C.int {
		if left = int64(C.evbus_memory_step(C.int64_t(ms))); left < 0 {
			return C.int(left)
		}
		return 0
	})
	for _, call := range before {
		if call.Advance(time.Duration(ms-left) * time.Millisecond) {
			call.Wait(cleanup)
			time.Sleep(10 * time.Millisecond) // its consumer frees the slot after the call
		}
	}
	for _, call := range calls.Running() {
		if call.IsCompleted() && !call.Wait(patience) {
			s.t.Fatal("a handler has not returned for ", patience, ": does it wait for the test?")
		}
	}
	return left
}

// Clear empties the store and ends its faults, for subtests that share a bus. Open buses discard their pending events
// and stay subscribed. A running handler gets a second to return, and what it publishes meanwhile is discarded too.
func (s *Store) Clear() {
	s.t.Helper()
	empty := func(url *C.char) C.int { return C.evbus_memory_clear(url) }
	s.call(empty)
	for _, call := range calls.Running() {
		call.Wait(cleanup)
	}
	s.call(empty)
}

// Idle waits until the buses have reconnected, all due events are delivered and their handlers have returned.
func (s *Store) Idle() {
	s.t.Helper()
	s.Advance(0)
}

// Outage closes the connections and refuses new ones until Restore. The data stays.
func (s *Store) Outage() { s.set(C.EVBUS_TEST_AWAY) }

// Silence stops all replies until Restore, as in a network partition.
func (s *Store) Silence() { s.set(C.EVBUS_TEST_SILENT) }

// Restore ends Outage or Silence.
func (s *Store) Restore() { s.set(C.EVBUS_TEST_SERVES) }

// Delay delays everything that the store sends.
func (s *Store) Delay(d time.Duration) {
	s.t.Helper()
	s.call(func(url *C.char) C.int { return C.evbus_memory_delay(url, C.int64_t(d.Milliseconds())) })
}

// LoseAnswers runs the next count commands that publish, but disconnects instead of replying.
func (s *Store) LoseAnswers(count int) {
	s.t.Helper()
	s.call(func(url *C.char) C.int { return C.evbus_memory_lose_answers(url, C.int(count)) })
}

func (s *Store) set(state C.int) {
	s.call(func(url *C.char) C.int { return C.evbus_memory_set(url, state) })
}

func (s *Store) call(f func(url *C.char) C.int) {
	s.t.Helper()
	url := C.CString(s.URL)
	defer C.free(unsafe.Pointer(url))
	runtime.LockOSThread() // the error message belongs to the thread
	defer runtime.UnlockOSThread()
	if f(url) < 0 {
		s.t.Fatal(C.GoString(C.evbus_last_error()))
	}
}
