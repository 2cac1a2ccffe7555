package evbus

// #include <evbus.h>
import "C"

import (
	"strings"
	"sync"
	"time"
)

// leaderCheck is how often a term checks that the subscription still leads.
const leaderCheck = 100 * time.Millisecond

// term is the context that the handlers of a Leader share while it leads with one fencing token.
type term struct {
	mu    sync.Mutex
	token int64
	ctx   *workContext
}

// termOf returns a context that ends like c.work, or when the subscription no longer leads with this token.
func (c *consumer) termOf(token int64) *workContext {
	if strings.EqualFold(c.options["away"], "last") && c.hasLost(token) { // delivered without a lease
		return c.work
	}
	t := &c.term
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx == nil || t.ctx.Err() != nil || t.token != token {
		t.token = token
		t.ctx = newWorkContext(c.ctx)
		go c.watchTerm(token, t.ctx)
	}
	return t.ctx
}

func (c *consumer) watchTerm(token int64, ctx *workContext) {
	ticker := time.NewTicker(leaderCheck)
	defer ticker.Stop()
	for {
		select {
		case <-c.bus.abandoned:
			ctx.cancel()
			return
		case <-c.done:
			ctx.detach()
			return
		case <-ticker.C:
		}
		if c.hasLost(token) {
			ctx.cancel()
			return
		}
	}
}

// hasLost is false once the subscription is stopped, so that a graceful close lets its handlers finish.
func (s *Subscription) hasLost(token int64) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.raw == nil {
		return false
	}
	current := int64(C.evbus_sub_stat(s.raw, text("leading")))
	return current == 0 || current > token
}
