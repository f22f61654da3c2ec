// Command run is the embedded broker with weaknesses, for the tests of e2e: run HOST:PORT DIR WEAKNESSES
package main

import (
	"context"
	"log"
	"os"
	"os/signal"
	"syscall"

	"github.com/hashicorp/go-hclog"

	"lockstep/internal/demo/embedded"
	"lockstep/internal/testkit/weakbroker"
)

func main() {
	if len(os.Args) != 4 {
		log.Fatal("usage: run HOST:PORT DIR WEAKNESSES")
	}
	weak, err := weakbroker.Parse(os.Args[3])
	if err == nil {
		ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
		err = embedded.Run(ctx, embedded.Config{Listen: os.Args[1], DataDir: os.Args[2], Ready: os.Stdout, Logger: hclog.Default(), Front: weakbroker.Before(weak...)})
		stop()
	}
	if err != nil {
		log.Fatal(err)
	}
}
