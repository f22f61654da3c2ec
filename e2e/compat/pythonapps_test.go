//go:build e2e

package compat

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"lockstep/e2e/harness"
)

// appVenv is a virtual environment with the applications of
// compat/apps/requirements.txt.
var appVenv = sync.OnceValues(func() (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), appTime*5)
	defer cancel()
	python, err := harness.VirtualEnv(ctx, "python-apps", "compat/apps/requirements.txt")
	return filepath.Dir(filepath.Dir(python)), err
})

// quixStreams counts words with a state that it keeps in the cluster too.
func quixStreams(ctx context.Context, r *compatRun) error {
	const app = "quix"
	for _, topic := range []string{"lines", "counts"} {
		if err := createConfigured(ctx, r.c.Node(1).KafkaAddr(), app+"-"+topic, streamsPartitions); err != nil {
			return err
		}
	}
	venv, err := appVenv()
	if err != nil {
		return err
	}
	for _, until := range []int{streamsHalf, 2 * streamsHalf} {
		if err := feed(ctx, r.c.Bootstrap(), app+"-lines", streamsLines(until-streamsHalf, until)...); err != nil {
			return err
		}
		a := &runningApp{name: "quixstreams", said: harness.NewLines()}
		a.proc, err = harness.StartProcess(a.name, harness.CommandTo(a.said, filepath.Join(venv, "bin", "python"), "-B", "compat/apps/quix.py",
			strings.Join(r.c.Bootstrap(), ","), app, filepath.Join(r.c.Dir, app)))
		if err != nil {
			return err
		}
		err = a.until(ctx, func(ctx context.Context) error {
			return r.holds(ctx, app+"-counts", streamsPartitions, countsOf(until))
		})
		if err := errors.Join(err, a.stop(ctx)); err != nil {
			return err
		}
	}
	return r.everywhere(ctx, app+"-counts", streamsPartitions, countsOf(2*streamsHalf))
}

// lagMonitor asks a monitor for the lag of a group that has read half a topic.
func lagMonitor(ctx context.Context, r *compatRun) error {
	const topic, group, count = "monitored", "monitored.group", 40
	venv, err := appVenv()
	if err != nil {
		return err
	}
	if err := errors.Join(createConfigured(ctx, r.c.Node(1).KafkaAddr(), topic, 1), produceTo(ctx, r.c, topic, 1, "m", count)); err != nil {
		return err
	}
	byName := kversion.Stable()
	byName.SetMaxKeyVersion(int16(kmsg.OffsetCommit), 9)
	cl, err := kgo.NewClient(append(harness.ClientOpts(r.c.Bootstrap()), kgo.MaxVersions(byName))...)
	if err != nil {
		return err
	}
	defer cl.Close()
	read := &harness.GroupMember{Group: group, Generation: -1} // a consumer that commits by itself
	if _, err := read.CommitRequest(topic, count/2).RequestWith(ctx, cl); err != nil {
		return err
	}
	out, err := harness.RunTool(ctx, filepath.Join(venv, "bin", "kafkatop"), "--kafka-broker", strings.Join(r.c.Bootstrap(), ","), "--summary-json", "--all")
	if err != nil {
		return err
	}
	var groups map[string]struct {
		Topics map[string]struct {
			Lag int `json:"lag_max"`
		}
	}
	if err := json.Unmarshal([]byte(out), &groups); err != nil {
		return fmt.Errorf("%w: %s", err, harness.LastBytes(out, 500))
	}
	if lag := groups[group].Topics[topic].Lag; lag != count/2 {
		return fmt.Errorf("it says that %s lags by %d, want %d: %s", group, lag, count/2, harness.LastBytes(out, 500))
	}
	return nil
}
