package topicdefaults

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/internal/broker"
)

// asked returns a single node whose broker gives these responses in order, and then repeats
// the last one.
func asked(t *testing.T, responses ...any) *Defaults {
	t.Helper()
	var count atomic.Int32
	d := New(Config{Self: 1, Logger: hclog.NewNullLogger(), Nodes: func() []int32 { return []int32{1} },
		RefusedCodecs: func() []string { return nil },
		Ask: func(context.Context) (map[string]string, error) {
			n := min(int(count.Add(1)), len(responses))
			if err, bad := responses[n-1].(error); bad {
				return nil, err
			}
			return responses[n-1].(map[string]string), nil
		},
		Up: func() (bool, <-chan struct{}) { return true, nil }})
	d.Open()
	t.Cleanup(d.Close)
	return d
}

// A starting broker is asked again soon, because its topics wait for the response.
func TestStartingBrokerIsAskedAgain(t *testing.T) {
	d := asked(t, errors.New("starting"), map[string]string{"retention.ms": "5"})
	until(t, d, "told at the second time", func(s *State) bool { return s.Complete && s.Merged["retention.ms"] == "5" })
}

// A broker's last response counts until the next one. If the broker refuses later, its
// topics' defaults do not change.
func TestRefusalKeepsTheLastAnswer(t *testing.T) {
	d := asked(t, map[string]string{"retention.ms": "5"}, &broker.CodeError{Code: kerr.ClusterAuthorizationFailed.Code})
	until(t, d, "told", func(s *State) bool { return s.Merged["retention.ms"] == "5" })
	for range 3 { // the second response is processed when the third request arrives
		d.refresh <- struct{}{}
	}
	if s := d.State(); s.Merged["retention.ms"] != "5" || s.Own["retention.ms"] != "5" {
		t.Errorf("%+v", s)
	}
}

// A broker confirms a change before it takes effect.
func TestChangeTakesEffectLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := map[string]string{"retention.ms": "5"}
		d := asked(t, old, old, old, map[string]string{"retention.ms": "6"})
		until(t, d, "told", func(s *State) bool { return s.Merged["retention.ms"] == "5" })
		d.Refresh()
		until(t, d, "told of the change", func(s *State) bool { return s.Merged["retention.ms"] == "6" })
	})
}
