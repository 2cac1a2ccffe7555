package evbus

// #include <evbus.h>
import "C"

import "runtime"

// isPanicking reports whether a panic has called the caller, through a deferred function. Unlike recover, it lets the
// panic continue.
func isPanicking() bool {
	calls := make([]uintptr, 64)
	frames := runtime.CallersFrames(calls[:runtime.Callers(0, calls)])
	for {
		frame, more := frames.Next()
		if frame.Function == "runtime.gopanic" {
			return true
		}
		if !more {
			return false
		}
	}
}

// noteCrash makes the events that have started count, unless they finish: see "man 3 evbus_note_crash".
func (b *Bus) noteCrash() {
	_, _ = b.do(func(bus *C.evbus) C.int { return C.evbus_note_crash(bus) })
}
