package main

import (
	"io"
	stdlog "log"
	"os"
	"os/signal"
	"syscall"

	"github.com/hashicorp/go-hclog"

	"lockstep/configs"
	"lockstep/internal/node"
	"lockstep/internal/sys/logqueue"
)

// queueFor returns the queue through which a node writes to out.
func queueFor(cfg configs.Log, out io.Writer) *logqueue.Queue {
	direct := newLogger(configs.Log{Level: "warn", Format: cfg.Format}, out) // dropped lines are reported at every level
	return logqueue.New(out, func(dropped int64) {
		direct.Warn("log lines were dropped, because the log's output could not keep up", "lines", dropped)
	})
}

// processLog returns the log of a node. The libraries' default loggers write to it too.
func processLog(cfg configs.Log, queue *logqueue.Queue) (hclog.Logger, node.LogOutput) {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // else the node dies when the log's reader exits
	recent := new(recentLog)
	log := newLogger(cfg, recent.tee(queue))
	hclog.SetDefault(log)
	stdlog.SetFlags(0)
	stdlog.SetOutput(log.StandardWriter(&hclog.StandardLoggerOptions{ForceLevel: hclog.Warn}))
	return log, node.LogOutput{Recent: recent.lines, Queue: queue}
}
