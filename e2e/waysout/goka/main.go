// Command goka is a processor with a table. It counts the values "add" of the topic goka-in, and prints the count for any other
// value. Its arguments are its name, the bootstrap servers and a directory for its local state. It prints as Applications.java does.
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/IBM/sarama"
	"github.com/lovoo/goka"
	"github.com/lovoo/goka/codec"
	"github.com/lovoo/goka/storage"
)

func main() {
	if err := run(strings.Split(os.Args[2], ","), os.Args[3]); err != nil {
		report("failed", err)
	}
	report("ended")
}

func report(words ...any) {
	fmt.Println(append([]any{time.Now().UnixMilli(), os.Args[1]}, words...)...)
}

func run(servers []string, stateDir string) error {
	config := goka.DefaultConfig()
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	goka.ReplaceGlobalConfig(config)
	topics := goka.NewTopicManagerConfig()
	topics.Table.Replication = 1

	group := goka.DefineGroup("goka", goka.Input("goka-in", new(codec.String), count), goka.Persist(new(codec.Int64)))
	processor, err := goka.NewProcessor(servers, group,
		goka.WithTopicManagerBuilder(goka.TopicManagerBuilderWithTopicManagerConfig(topics)),
		goka.WithStorageBuilder(storage.DefaultBuilder(stateDir)))
	if err != nil {
		return err
	}

	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	return processor.Run(ctx)
}

func count(c goka.Context, value any) {
	n, _ := c.Value().(int64)
	if value == "add" {
		c.SetValue(n + 1)
		return
	}
	report("state", n, value)
}
