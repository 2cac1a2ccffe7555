package evbus

import (
	"context"
	"sync"
	"testing"
)

func below(depth int, f func()) {
	if depth == 0 {
		f()
		return
	}
	below(depth-1, f)
}

func TestOverlappingHandlersFindTheirOwnInput(t *testing.T) {
	const handlers = 300
	none := context.Background()
	var started, ended sync.WaitGroup
	started.Add(handlers)
	ended.Add(handlers)
	for i := 0; i < handlers; i++ {
		go func(depth int, in input) {
			defer ended.Done()
			var kept context.Context
			_ = handleInput(none, in, nil, func(ctx context.Context, _ *Event) error {
				kept = ctx
				started.Done()
				started.Wait()
				var found input
				below(depth, func() { found = currentInput(none) })
				elsewhere := make(chan [2]input)
				go func() { elsewhere <- [2]input{currentInput(ctx), currentInput(none)} }()
				if others := <-elsewhere; found != in || others != [2]input{in, {}} {
					t.Errorf("the handler of %v found %v, and its goroutine %v", in, found, others)
				}
				return nil
			})
			if found := currentInput(kept); found != (input{}) {
				t.Errorf("found %v after the handler has ended", found)
			}
		}(i, input{handle: &handle{}})
	}
	ended.Wait()
}
