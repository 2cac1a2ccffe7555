//go:build cgo

package evbus

import "context"

type (
	correlationKey struct{} // the id of WithCorrelation
	handledKey     struct{} // the correlation id of a handler's event
)

// WithCorrelation returns a context that gives its correlation id to the events and requests that are published with
// it, unless they have their own or a cause. An empty id ends an earlier one. If the id is invalid, publishing fails
// with ErrInvalid. Handlers do not inherit the id from the context of their subscription.
func WithCorrelation(ctx context.Context, id string) context.Context {
	return context.WithValue(ctx, correlationKey{}, id)
}

// CurrentCorrelation returns the id of WithCorrelation, else that of the event whose handler got the context, else "".
func CurrentCorrelation(ctx context.Context) string {
	if id, _ := ctx.Value(correlationKey{}).(string); id != "" {
		return id
	}
	id, _ := ctx.Value(handledKey{}).(string)
	return id
}

// correlated returns the event, or a copy with the context's id.
func correlated(ctx context.Context, event *Event) *Event {
	id, _ := ctx.Value(correlationKey{}).(string)
	if id == "" || event.Correlation != "" || event.cause.ids != nil {
		return event
	}
	copied := event.snapshot()
	copied.Correlation = id
	return &copied
}

// handlerContext hides the id of the subscription's context, and has that of the handler's event.
type handlerContext struct {
	context.Context
	correlation string
}

func (c *handlerContext) Value(key any) any {
	switch key.(type) {
	case correlationKey:
		return nil
	case handledKey:
		return c.correlation
	}
	return c.Context.Value(key)
}
