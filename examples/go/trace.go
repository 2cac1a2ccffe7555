//go:build cgo

package evbus

import "context"

// Trace has the hooks for distributed tracing. Either may be nil, and so may the function that it returns,
// which is called with the result of the step.
type Trace struct {
	// Publish is called before an event or a request is published, with a copy of it. It can add
	// traceparent and tracestate to Attrs, which is not nil. Calls without a context pass Background.
	Publish func(ctx context.Context, event *Event) func(error)

	// Handle is called before a handler, and returns the handler's context.
	Handle func(ctx context.Context, event *Event) (context.Context, func(error))
}

// publishing calls publish with the event as the hook has left it.
func (t *Trace) publishing(ctx context.Context, event *Event, publish func(*Event) error) error {
	if t.Publish == nil {
		return publish(event)
	}
	traced := event.snapshot()
	traced.Attrs, traced.typed = map[string]string{}, nil
	for name, value := range event.Attrs {
		traced.setAttr(name, value, event.isTyped(name))
	}
	done := t.Publish(ctx, &traced)
	err := publish(&traced)
	if done != nil {
		done(err)
	}
	return err
}
