package topicdefaults

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
)

// waited returns a node that has waited long enough for the others.
func waited(t *testing.T, call func(node int32, payload []byte) ([]byte, error)) *Defaults {
	t.Helper()
	d := New(Config{Self: 1, Logger: hclog.NewNullLogger(), Nodes: func() []int32 { return []int32{1, 2, 3} },
		Call: func(_ context.Context, node int32, payload []byte) ([]byte, error) { return call(node, payload) }})
	d.began = time.Now().Add(-2 * nodeTimeout)
	d.noteReport(1, map[string]string{"retention.ms": "5"}, nil)
	d.tell(t.Context())
	d.publish()
	return d
}

var errAway = errors.New("away")

// A node that starts long before the others knows only its own broker, whose settings may
// delete records that the cluster keeps.
func TestMinorityIsNeverComplete(t *testing.T) {
	d := waited(t, func(int32, []byte) ([]byte, error) { return nil, errAway })
	if s := d.State(); s.Complete {
		t.Errorf("alone of three it is sure of %v", s.Merged)
	}
}

// The settings of a node that is down also count for a node that was started later.
func TestSettingsOfANodeThatIsDown(t *testing.T) {
	other := New(Config{Self: 2, Logger: hclog.NewNullLogger(), Nodes: func() []int32 { return []int32{1, 2, 3} }})
	other.noteReport(2, map[string]string{"retention.ms": "6"}, nil)
	other.noteReport(3, map[string]string{"retention.ms": "9"}, nil)
	d := waited(t, func(node int32, payload []byte) ([]byte, error) {
		if node == 3 {
			return nil, errAway
		}
		return other.HandleCall(t.Context(), 1, payload)
	})
	if s := d.State(); !s.Complete || s.Merged["retention.ms"] != "9" {
		t.Errorf("%+v", s)
	}
	d.noteReport(3, map[string]string{"retention.ms": "7"}, nil)
	d.tell(t.Context())
	if s := d.State(); s.Merged["retention.ms"] != "7" {
		t.Errorf("what node 3 says itself does not count: %+v", s)
	}
}

// A broker that refuses to send its settings delays no other node.
func TestRefusingBrokerDelaysNoNode(t *testing.T) {
	other := New(Config{Self: 2, Logger: hclog.NewNullLogger(), Nodes: func() []int32 { return []int32{1, 2, 3} }})
	other.noteReport(2, map[string]string{}, nil)
	d := waited(t, func(node int32, payload []byte) ([]byte, error) {
		if node == 3 {
			return nil, errAway
		}
		return other.HandleCall(t.Context(), 1, payload)
	})
	if s := d.State(); !s.Complete || s.Merged["retention.ms"] != "5" {
		t.Errorf("%+v", s)
	}
}
