// carry evbus|peer SAMPLE: see README.md.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"syscall"
	"time"

	"evbus"
)

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func cpuTime() time.Duration {
	var usage syscall.Rusage
	must(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func report(value any, carry func() any) {
	if !reflect.DeepEqual(carry(), value) {
		log.Fatal("the value has changed")
	}
	count, start := 0, cpuTime()
	for ; cpuTime()-start < 300*time.Millisecond; count += 10 {
		for i := 0; i < 10; i++ {
			carry()
		}
	}
	fmt.Println("cpu_ns", int(cpuTime()-start)/count)
}

func throughJSON(value any) (decoded any) {
	text, err := json.Marshal(value)
	must(err)
	if _, isBytes := value.([]byte); isBytes {
		var content []byte
		must(json.Unmarshal(text, &content))
		return content
	}
	must(json.Unmarshal(text, &decoded))
	return decoded
}

func throughBus(bus *evbus.Bus, events <-chan *evbus.Event, value any) (decoded any) {
	must(bus.Publish("sample", value))
	event := <-events
	if event.Binary {
		return event.Data
	}
	must(event.Decode(&decoded))
	return decoded
}

func main() {
	content, err := os.ReadFile(os.Args[2])
	must(err)
	var value any = content
	if !strings.HasPrefix(filepath.Base(os.Args[2]), "bytes") {
		value = nil
		must(json.Unmarshal(content, &value))
	}
	if os.Args[1] == "peer" {
		report(value, func() any { return throughJSON(value) })
		return
	}

	bus, err := evbus.Open(map[string]string{"bus.mode": "local-only"})
	must(err)
	events, err := bus.Subscribe(context.Background(), "sample")
	must(err)
	report(value, func() any { return throughBus(bus, events, value) })
}
