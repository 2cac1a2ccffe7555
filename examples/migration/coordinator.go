// A task scheduler's coordinator, for wire.format=zkp: see README.md.
//
//	COORDINATOR_REDIS_URL=redis://127.0.0.1 coordinator 127.0.0.1:8090
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"

	"evbus"
)

// scheduleOneCycle stands for the query that assigns pending tasks, which should check the fencing token.
func scheduleOneCycle(_ context.Context, event *evbus.Event) error {
	fmt.Printf("scheduling after %s %s, token %d\n", event.Type, event.Data, event.FencingToken())
	return nil
}

func run(ctx context.Context, listener net.Listener) error {
	bus, err := evbus.Config{
		Settings:  map[string]string{"wire.format": "zkp"},
		EnvPrefix: "COORDINATOR_",
	}.Open()
	if err != nil {
		return err
	}
	defer func() {
		if err := bus.Close(); err != nil {
			log.Print(err)
		}
	}()

	// Only the leader is called: for each event, and every POLL_INTERVAL.
	scheduler, err := bus.Consume(ctx, "task.created", scheduleOneCycle,
		evbus.Leader("coordinator"), evbus.Set("away", "last"),
		evbus.Retries(0), // the next cycle makes up for a failed one
		evbus.Set("poll", "yes"), evbus.Set("when", "always"))
	if err != nil {
		return err
	}

	http.HandleFunc("/health", func(w http.ResponseWriter, _ *http.Request) {
		var health map[string]any // has "status" and "redis"
		_ = json.Unmarshal(bus.Health(), &health)
		health["is_leader"] = scheduler.Leading()
		_ = json.NewEncoder(w).Encode(health)
	})
	go func() { log.Print(http.Serve(listener, nil)) }()
	<-ctx.Done()
	return nil
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: coordinator ADDRESS:PORT")
	}
	listener, err := net.Listen("tcp", os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("listening on", listener.Addr())
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, listener); err != nil {
		log.Fatal(err)
	}
}
