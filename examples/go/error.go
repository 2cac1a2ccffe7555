package evbus

// #include <evbus.h>
import "C"

import (
	"context"
	"errors"
	"fmt"
	"math"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"time"
	"unsafe"
)

// Code is the kind of an error: errors.Is(err, evbus.ErrTimeout).
type Code int

const (
	ErrMemory       Code = C.EVBUS_ENOMEM
	ErrInvalid      Code = C.EVBUS_EINVAL
	ErrTimeout      Code = C.EVBUS_ETIMEDOUT // also context.DeadlineExceeded
	ErrAway         Code = C.EVBUS_EAWAY     // Redis is unreachable, and is needed
	ErrFull         Code = C.EVBUS_EFULL
	ErrTooBig       Code = C.EVBUS_ETOOBIG
	ErrClosed       Code = C.EVBUS_ECLOSED
	ErrNotFound     Code = C.EVBUS_ENOENT
	ErrParse        Code = C.EVBUS_EPARSE
	ErrTLS          Code = C.EVBUS_ETLS
	ErrAuth         Code = C.EVBUS_EAUTH   // Redis refused the user or the password
	ErrDenied       Code = C.EVBUS_EDENIED // the access list of Redis refused it
	ErrNotSupported Code = C.EVBUS_ENOTSUP
	ErrDeadlock     Code = C.EVBUS_EDEADLK
	ErrFork         Code = C.EVBUS_EFORK
	ErrNoResponder  Code = C.EVBUS_ENORESPONDER // nobody takes the request
	ErrRemote       Code = C.EVBUS_EREMOTE      // refused by a responder, or by Redis
	ErrSystem       Code = C.EVBUS_ESYS
	ErrPartial      Code = C.EVBUS_EPARTIAL // a full receiver has missed the event, and the others have it
)

func (c Code) Error() string { return C.GoString(C.evbus_strerror(C.int(c))) }

// Is makes a timeout what Go takes for one.
func (c Code) Is(target error) bool { return c == ErrTimeout && target == context.DeadlineExceeded }

// Error is an error with the sentence of the library, or of who refused a request.
type Error struct {
	Code    Code
	Message string
}

func (e *Error) Error() string { return e.Message }

func (e *Error) Unwrap() error { return e.Code }

var errClosed = &Error{ErrClosed, "the bus is closed"}

var errDeadline = &Error{ErrTimeout, "the deadline of the context has already passed"}

// goNames replaces the advice of the library that names C functions.
var goNames = strings.NewReplacer(
	"; call again, or evbus_free()", "",
	"let evbus_close() finish before evbus_free(), and keep taking events from queues until it has",
	"use CloseWithin with a longer timeout",
	"the first call of evbus_close()", "CloseWithin",
	"evbus_health_json()", "Health",
	"evbus_history()", "History",
	"evbus_reconnect()", "Reconnect",
	"evbus_set_password()", "Config.Password",
)

var cFunction = regexp.MustCompile(`^evbus_[a-z_]+: `)

// newError makes an error of the library's message. That of a responder stays as it is.
func newError(code Code, message string) *Error {
	if code != ErrRemote {
		message = goNames.Replace(cFunction.ReplaceAllString(message, ""))
	}
	return &Error{code, message}
}

// withElapsed corrects a message of the library, which knows only the timeout of the last of several calls.
func withElapsed(message string, lastMS int64, start time.Time) string {
	return strings.Replace(message, fmt.Sprintf(" %d ms", lastMS),
		fmt.Sprintf(" %d ms", time.Since(start).Milliseconds()), 1)
}

// call calls a function of the library, which keeps the sentence of an error for the calling thread.
// The goroutine stays on it until the sentence is read, which takes a tenth of the call's time.
func call(f func() C.int) (int, error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	result := f()
	if result < 0 {
		return 0, newError(Code(result), C.GoString(C.evbus_last_error()))
	}
	return int(result), nil
}

// made is call for functions that make something: f tells whether there is any.
func made(f func() bool) error {
	_, err := call(func() C.int {
		if f() {
			return 0
		}
		return C.evbus_last_code()
	})
	return err
}

// ended is the error of a call whose context has ended.
func ended(ctx context.Context, message string) error {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return &Error{ErrTimeout, message}
	}
	return ctx.Err()
}

// check refuses texts that C would cut off. Its error omits the text, which may hold a password.
func check(texts ...string) error {
	for _, text := range texts {
		if at := strings.IndexByte(text, 0); at >= 0 {
			return &Error{ErrInvalid, "a text has a NUL byte at offset " + strconv.Itoa(at)}
		}
	}
	return nil
}

// text is a string for C, valid during the call that gets it.
func text(s string) *C.char {
	bytes := make([]byte, len(s)+1)
	copy(bytes, s)
	return (*C.char)(pointer(bytes))
}

// pointer is where bytes are, valid for the call that gets it; never nil, which the library takes for an error.
func pointer(bytes []byte) unsafe.Pointer {
	if len(bytes) == 0 {
		bytes = []byte{0}
	}
	return unsafe.Pointer(&bytes[0])
}

// millis converts to milliseconds. A positive duration never becomes 0, which has special meanings.
func millis(d time.Duration) C.int64_t {
	if d > 0 && d < time.Millisecond {
		return 1
	}
	return C.int64_t(d.Milliseconds())
}

// shortMillis is millis for parameters of type int; -1 for negative durations.
func shortMillis(d time.Duration) C.int {
	switch {
	case d < 0:
		return -1
	case millis(d) > math.MaxInt32:
		return math.MaxInt32
	}
	return C.int(millis(d))
}

// durationOption is a duration as the value of an option.
func durationOption(d time.Duration) string { return strconv.FormatInt(int64(millis(d)), 10) + "ms" }
