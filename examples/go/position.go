//go:build cgo

package evbus

import "sync"

// positions guards Event.Position, because several goroutines may publish the same event.
var positions sync.Mutex

// setPosition records where a published event is stored. A received event keeps its position, which a program that
// forwards it may use as its checkpoint.
func (e *Event) setPosition(position string) {
	positions.Lock()
	defer positions.Unlock()
	if e.hasOwnPosition || e.Origin == OriginLocal && e.Position == "" {
		e.Position, e.hasOwnPosition = position, position != ""
	}
}

// snapshot returns a shallow copy of an event that other goroutines may be publishing.
func (e *Event) snapshot() Event {
	positions.Lock()
	defer positions.Unlock()
	return *e
}
