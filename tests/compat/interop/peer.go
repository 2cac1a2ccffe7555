// peer.go - a process of the Go task scheduler, as it was before this library: encoding/json with typed
// fields, so that a time as text, say, makes it refuse the whole event. main.c tells the line protocol.
package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"

	"github.com/gomodule/redigo/redis"
)

type Event struct {
	Type      string                 `json:"type"`
	Timestamp int64                  `json:"timestamp"`
	Data      map[string]interface{} `json:"data"`
}

func must(err error) {
	if err != nil {
		fmt.Println("error", err)
		os.Exit(1)
	}
}

func dial() redis.Conn {
	conn, err := redis.Dial("unix", os.Args[1])
	must(err)
	return conn
}

func decode(message []byte) string {
	var event Event
	if err := json.Unmarshal(message, &event); err != nil {
		return "refused: " + err.Error()
	}
	text, err := json.Marshal(event)
	must(err)
	return string(text)
}

// Redis confirms a subscription and its end in their places among the messages.
func listen(conn redis.PubSubConn, heard chan<- string, confirmed chan<- bool) {
	for {
		switch came := conn.Receive().(type) {
		case redis.Message:
			heard <- decode(came.Data)
		case redis.Subscription:
			confirmed <- true
		case error:
			return
		}
	}
}

func publish(conn redis.Conn, kind string, from, to int) {
	for n := from; n <= to; n++ {
		data := map[string]interface{}{"task_id": n, "circuit_type": "merkle_proof"}
		text, err := json.Marshal(Event{kind, 1734863400, data})
		must(err)
		_, err = conn.Do("PUBLISH", kind, text)
		must(err)
	}
}

func main() {
	publisher, subscriber := dial(), redis.PubSubConn{Conn: dial()}
	heard, confirmed := make(chan string, 100000), make(chan bool)
	go listen(subscriber, heard, confirmed)
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		var verb, kind string
		var from, to int
		fmt.Sscan(in.Text(), &verb, &kind, &from, &to)
		answer := "ok"
		switch verb {
		case "sub":
			must(subscriber.Subscribe(kind))
			<-confirmed
		case "pub":
			publish(publisher, kind, from, to)
		case "take":
			select {
			case answer = <-heard:
			default:
				answer = ""
			}
		case "stop":
			must(subscriber.Unsubscribe())
			<-confirmed
		default:
			answer = "error no such command"
		}
		fmt.Println(answer)
	}
}
