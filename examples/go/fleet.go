package evbus

// #include <evbus.h>
import "C"

import (
	"context"
	"encoding/json"
	"time"
)

// DurableStats describes a durable subscription or a leader: see "man 3 evbus_durables_json".
type DurableStats struct {
	Kind         string `json:"kind"` // "durable" or "leader"
	Name         string `json:"name"`
	Pattern      string `json:"pattern"` // empty if Redis does not store it
	Holder       string `json:"holder"`  // the Node that holds the lease, or empty
	IdleMS       int64  `json:"idle_ms"`
	Position     string `json:"position"` // the checkpoint, or empty
	LagEvents    int64  `json:"lag_events"`
	LagMS        int64  `json:"lag_ms"`
	Trimmed      bool   `json:"trimmed"`
	FencingToken int64  `json:"fence"` // of a leader
}

// Durables returns the durable subscriptions and leaders that Redis stores, whether or not they are running.
func (b *Bus) Durables(ctx context.Context) (durables []DurableStats, err error) {
	found, err := b.ask(ctx, func(queue *C.evbus_queue, tag C.int64_t) C.int {
		return C.evbus_queue_durables_json(queue, tag)
	})
	if err == nil {
		err = json.Unmarshal([]byte(found.text), &durables)
	}
	return durables, err
}

// DeleteDurable deletes the checkpoint of a durable subscription. It fails with ErrNotFound if there is none,
// and with ErrRemote while a process holds the name.
func (b *Bus) DeleteDurable(ctx context.Context, name string) error {
	if err := check(name); err != nil {
		return err
	}
	_, err := b.ask(ctx, func(queue *C.evbus_queue, tag C.int64_t) C.int {
		return C.evbus_queue_durable_delete(queue, text(name), tag)
	})
	return err
}

// Services returns the status of every connected bus as JSON: see "man 3 evbus_services_json". Buses that
// have not answered after wait (0: the setting request.timeout) are listed as silent, so ctx must last longer.
func (b *Bus) Services(ctx context.Context, wait time.Duration) (json.RawMessage, error) {
	if wait == 0 {
		wait = -1
	}
	found, err := b.ask(ctx, func(queue *C.evbus_queue, tag C.int64_t) C.int {
		return C.evbus_queue_services_json(queue, shortMillis(wait), tag)
	})
	if err != nil {
		return nil, err
	}
	return json.RawMessage(found.text), nil
}
