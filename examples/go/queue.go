package evbus

// #include <evbus.h>
import "C"

import (
	"context"
	"os"
	"sync"
	"syscall"
)

// queue is a queue of the library. Who waits for its events waits in Go's own poller, without a thread.
type queue struct {
	raw  *C.evbus_queue
	file *os.File
	conn syscall.RawConn
	*batch
}

func newQueue(bus *C.evbus) (*queue, error) {
	q := &queue{}
	if err := made(func() bool { q.raw = C.evbus_queue_open(bus, nil); return q.raw != nil }); err != nil {
		return nil, err
	}
	fd, err := call(func() C.int { return C.evbus_queue_fd_dup(q.raw) })
	if err == nil {
		q.file = os.NewFile(uintptr(fd), "evbus")
		q.conn, err = q.file.SyscallConn()
	}
	if err != nil {
		C.evbus_queue_free(q.raw)
		return nil, err
	}
	q.batch = newBatch()
	return q, nil
}

// next waits for up to max events, and puts them into the batch. It fails when the bus is closed.
func (q *queue) next(max int) bool {
	var n int
	// The poller tells when the queue gets its first event, so it is looked into before each wait.
	_ = q.conn.Read(func(uintptr) bool {
		n = q.take(q.raw, max)
		return n != 0
	})
	return n > 0
}

// free is for when no goroutine is in next any more.
func (q *queue) free() {
	q.file.Close()
	C.evbus_queue_free(q.raw)
	q.batch.free()
}

// answers brings what was asked back to who has asked it.
type answers struct {
	*queue
	ended   chan struct{}
	mu      sync.Mutex
	last    C.int64_t
	waiting map[C.int64_t]chan answer
}

func newAnswers(bus *C.evbus) (*answers, error) {
	q, err := newQueue(bus)
	if err != nil {
		return nil, err
	}
	a := &answers{queue: q, ended: make(chan struct{}), waiting: map[C.int64_t]chan answer{}}
	go a.run()
	return a, nil
}

// run ends when the bus is closed, which answers all that was asked.
func (a *answers) run() {
	defer close(a.ended)
	for a.next(batchSize) {
		for i := 0; i < a.count; i++ {
			a.forget(a.tag(i)) <- readAnswer(a.event(i))
		}
		a.finish()
	}
}

// expect reserves a tag, and returns the channel for its answer.
func (a *answers) expect() (C.int64_t, <-chan answer) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.last++
	a.waiting[a.last] = make(chan answer, 1)
	return a.last, a.waiting[a.last]
}

func (a *answers) forget(tag C.int64_t) chan<- answer {
	a.mu.Lock()
	defer a.mu.Unlock()
	defer delete(a.waiting, tag)
	return a.waiting[tag]
}

type answer struct {
	err       error
	result    int64
	receivers int64
	text      string
	events    []*Event
}

func readAnswer(raw *C.evbus_event) answer {
	a := answer{
		result:    int64(C.evbus_answer_result(raw)),
		receivers: int64(C.evbus_answer_receivers(raw)),
		text:      C.GoString(C.evbus_answer_text(raw)),
	}
	if code := C.evbus_answer_error(raw); code != 0 {
		a.err = newError(Code(code), a.text)
	}
	for i := C.int(0); i < C.evbus_answer_count(raw); i++ {
		a.events = append(a.events, fromC(C.evbus_answer_at(raw, i)))
	}
	return a
}

func (a *answers) free() {
	<-a.ended
	a.queue.free()
}

// ask starts something, unless ctx has ended, and waits for the answer.
func (b *Bus) ask(ctx context.Context, start func(*C.evbus_queue, C.int64_t) C.int) (answer, error) {
	return b.askOrUndo(ctx, start, nil)
}

// askOrUndo is ask, but passes an answer that comes after ctx has ended to undo, unless that is nil.
func (b *Bus) askOrUndo(ctx context.Context, start func(*C.evbus_queue, C.int64_t) C.int, undo func(answer)) (answer, error) {
	if ctx.Err() != nil {
		return answer{}, ended(ctx, errDeadline.Message)
	}
	tag, came := b.answers.expect()
	if _, err := b.do(func(*C.evbus) C.int { return start(b.answers.raw, tag) }); err != nil {
		b.answers.forget(tag)
		return answer{}, err
	}
	select {
	case a := <-came:
		return a, a.err
	case <-ctx.Done():
		if undo != nil {
			go func() { undo(<-came) }()
		}
		return answer{}, ended(ctx, "no answer came before the context's deadline")
	}
}
