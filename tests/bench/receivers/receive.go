// A receiver for feeder.c: receive evbus|peer.
package main

import (
	"context"
	"encoding/json"
	"log"
	"os"
	"time"

	"evbus"

	"github.com/gomodule/redigo/redis"
)

const step = 500

type task struct {
	ID    int
	State string
	Note  string
}

// The fields that an evbus.Event offers, too.
type envelope struct {
	EventID, Type, Source, Version, CorrelationID, Node string
	Timestamp                                           time.Time
	Data                                                task
}

var received int

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func progress() {
	_, err := os.Stdout.WriteString(".")
	must(err)
}

func count(eventType string, data *task) {
	if eventType != "task.created" || data.ID != 17 {
		log.Fatal("unexpected event")
	}
	if received++; received%step == 0 {
		progress()
	}
}

func withEvbus(url string) {
	ctx := context.Background()
	bus, err := evbus.Open(map[string]string{"redis.url": url, "history.enabled": "no"})
	must(err)
	must(bus.Handle(ctx, "task.created", func(_ context.Context, event *evbus.Event) error {
		var data task
		must(event.Decode(&data))
		count(event.Type, &data)
		return nil
	}))
	must(bus.Wait(ctx))
	progress()
	time.Sleep(time.Hour)
}

func withPeer(url string) {
	conn, err := redis.DialURL(url)
	must(err)
	subscriber := redis.PubSubConn{Conn: conn}
	must(subscriber.Subscribe("evbus:events:task.created"))
	for {
		switch reply := subscriber.Receive().(type) {
		case redis.Message:
			var event envelope
			must(json.Unmarshal(reply.Data, &event))
			count(event.Type, &event.Data)
		case redis.Subscription:
			progress()
		case error:
			must(reply)
		}
	}
}

func main() {
	url := "redis://127.0.0.1:" + os.Getenv("BENCH_PORT")
	if os.Args[1] == "evbus" {
		withEvbus(url)
	} else {
		withPeer(url)
	}
}
