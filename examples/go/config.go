package evbus

/*
#include <evbus.h>

int evbusPassword(char *password, size_t room, uintptr_t source);

static int password_from_go(char *password, size_t room, void *source)
{
	return evbusPassword(password, room, (uintptr_t)source);
}

static int set_password_source(evbus_config *config, uintptr_t source)
{
	return evbus_config_set_password_source(config, password_from_go, (void *)source);
}
*/
import "C"

import (
	"fmt"
	"runtime"
	"runtime/cgo"
	"unsafe"
)

// Config describes a bus. Settings take precedence over the environment, and the environment over File.
// If Settings or File name a server, or ask for none, variables that may describe another one are ignored.
type Config struct {
	Settings  map[string]string // see "man 5 evbus_config"; a duration has one unit: "90s", not "1m30s"
	Env       bool              // read all variables even then, including aliases such as REDIS_PASSWORD
	EnvPrefix string            // also read variables with this prefix, such as "SHOP_"; implies Env
	File      string            // a file with lines "key = value"

	// Password is called before each connection to Redis, for passwords that expire. It must not block.
	// After an error, the bus tries again later.
	Password func() (string, error)

	Trace Trace
}

// Open opens the bus. It does not wait for Redis: see Bus.Wait.
func (c Config) Open() (*Bus, error) {
	bus := &Bus{trace: c.Trace, closing: make(chan struct{}), abandoned: make(chan struct{})}
	if c.Password != nil {
		bus.password = cgo.NewHandle(c.Password)
	}
	err := c.with(func(config *C.evbus_config) error {
		if bus.password != 0 {
			C.set_password_source(config, C.uintptr_t(bus.password))
		}
		bus.queueSize = C.GoString(C.evbus_config_get(config, text("queue.size")))
		bus.publishWait = settingDuration(C.GoString(C.evbus_config_get(config, text("publish.wait"))))
		bus.inherits = settingIsOn(C.GoString(C.evbus_config_get(config, text("correlation.inherit"))))
		return made(func() bool { bus.raw = C.evbus_open(config); return bus.raw != nil })
	})
	if err == nil {
		bus.answers, err = newAnswers(bus.raw)
	}
	if err != nil {
		bus.free()
		return nil, err
	}
	runtime.SetFinalizer(bus, func(bus *Bus) { go bus.Close() })
	return bus, nil
}

// Dump lists all settings with their values and origins. Passwords are masked.
func (c Config) Dump() (dump string, err error) {
	err = c.with(func(config *C.evbus_config) error {
		dump = takeText(C.evbus_config_dump(config))
		return nil
	})
	return dump, err
}

// with calls f with the settings in the library's form.
func (c Config) with(f func(*C.evbus_config) error) error {
	config := C.evbus_config_new()
	defer C.evbus_config_free(config)
	err := check(c.File, c.EnvPrefix)
	load := func(step func() C.int) {
		if err == nil {
			_, err = call(step)
		}
	}
	if c.File != "" {
		load(func() C.int { return C.evbus_config_load_file(config, text(c.File)) })
	}
	if c.EnvPrefix != "" {
		load(func() C.int { return C.evbus_config_load_env(config, text(c.EnvPrefix)) })
	} else if c.Env {
		load(func() C.int { return C.evbus_config_load_env(config, nil) })
	}
	for key, value := range c.Settings {
		if err := check(key); err != nil {
			return err
		}
		if check(value) != nil {
			return &Error{ErrInvalid, fmt.Sprintf("the setting %q has a NUL byte", key)}
		}
		load(func() C.int { return C.evbus_config_set(config, text(key), text(value)) })
	}
	if !c.Env && c.EnvPrefix == "" {
		load(func() C.int { return C.evbus_config_inherit_env(config, nil) })
	}
	if err != nil {
		return err
	}
	return f(config)
}

//export evbusPassword
func evbusPassword(buffer *C.char, room C.size_t, source C.uintptr_t) C.int {
	password, err := cgo.Handle(source).Value().(func() (string, error))()
	if err == nil && (len(password) >= int(room) || check(password) != nil) {
		err = fmt.Errorf("the password has a NUL byte or more than %d bytes", room-1)
	}
	if err != nil {
		logf(LogWarning, "the password source has failed: %v", err)
		return -1
	}
	return C.int(copy(unsafe.Slice((*byte)(unsafe.Pointer(buffer)), room), password))
}
