//go:build cgo

package evbus

import "context"

// Subscribe returns a channel of the events whose type matches the pattern: "task.created", "task.*" (one
// more word), "task.>" (one or more), ">" (all). The channel is closed when ctx ends, at the subscription's
// limit, or when the bus is closed and the backlog has been received.
//
// With Group, Durable, Leader, Claim or Poll, complete each event with Event.Ack or Event.Nack; that still
// works after ctx has ended, and Close waits for it. The next event comes when fewer than Workers are
// uncompleted, or in a Group fewer than its size. The channel is closed as soon as the bus begins to close,
// and events that were not received are returned.
func (b *Bus) Subscribe(ctx context.Context, pattern string, opts ...Option) (<-chan *Event, error) {
	s, err := b.Listen(ctx, pattern, opts...)
	if err != nil {
		return nil, err
	}
	return s.events, nil
}

// Listen is Subscribe, but returns the subscription. Its method Events returns the channel.
func (b *Bus) Listen(ctx context.Context, pattern string, opts ...Option) (*Subscription, error) {
	o, err := newOptions(opts)
	if err != nil {
		return nil, err
	}
	o.forChannel(b.queueSize)
	s := b.newSubscription(ctx, o)
	s.events = make(chan *Event)
	run := s.forward
	if o.needAck() {
		run = s.offer
	}
	if err := s.start(pattern, run); err != nil {
		return nil, err
	}
	return s, nil
}

// send reports whether the program has received the event before the context ended or abort was closed.
func (s *Subscription) send(event *Event, abort <-chan struct{}) bool {
	if isClosed(s.ctx.Done()) || isClosed(abort) {
		return false
	}
	select {
	case s.events <- event:
		return true
	case <-s.ctx.Done():
	case <-abort:
	}
	return false
}

// forward sends events that need no acknowledgement. While the bus closes, it takes the whole backlog, which
// the program can then receive at its own pace.
func (s *Subscription) forward() {
	sent := make(chan struct{})
	close(sent)
	for s.next(batchSize) {
		events := make([]*Event, s.queue.count)
		for i := range events {
			events[i] = s.receive(i, atOnce)
		}
		s.queue.finish()
		earlier := sent
		sent = make(chan struct{})
		go func(sent chan struct{}) {
			<-earlier
			for _, event := range events {
				if !event.isExpired() { // the library checked the deadline only when the batch was taken
					s.send(event, nil)
				}
			}
			close(sent)
		}(sent)
		select {
		case <-sent:
		case <-s.bus.closing:
		}
	}
	<-sent
	close(s.events)
}

// offer takes events that the program completes, until none is in flight.
func (s *Subscription) offer() {
	taken, sent := make(chan *Event), make(chan bool)
	defer close(taken)
	go s.sendTaken(taken, sent)
	for s.next(1) {
		event := s.receive(0, byHolder)
		s.queue.finish()
		select {
		case taken <- event:
			if <-sent {
				continue
			}
		case <-sent:
		}
		s.stop()
		_ = event.Return()
	}
}

// sendTaken reports on sent whether each event was received. When the subscription must stop, it closes the
// program's channel at once, because the program may complete its events only after its loop.
func (s *Subscription) sendTaken(taken <-chan *Event, sent chan<- bool) {
	defer close(sent)
	defer close(s.events)
	defer s.stop()
	for {
		select {
		case event, ok := <-taken:
			if !ok || !s.send(event, s.bus.closing) {
				return
			}
			sent <- true
		case <-s.ctx.Done():
			return
		case <-s.bus.closing:
			return
		}
	}
}
