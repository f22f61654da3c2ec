package logrescue

import (
	"bytes"
	"context"
	"encoding/json"
	"reflect"
	"slices"
	"testing"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
	"lockstep/kafkawire"
	"lockstep/transport"
)

func seed(f *testing.F, v any) {
	f.Helper()
	raw, err := json.Marshal(v)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(raw)
}

// Both calls get any request, while another node's reading is under way.
func FuzzPeerCalls(f *testing.F) {
	seed(f, request{Group: 1, Losses: []fsm.Loss{{TP: orders, To: 3}}})
	seed(f, request{Group: 1<<32 - 1, Applied: 9})
	seed(f, request{Page: 1})
	n := raftnode.New(raftnode.Config{ClusterID: "test", NodeID: 1, DataDir: f.TempDir(), Version: "test", Groups: 3,
		Listen: "127.0.0.1:1", Peers: map[int32]string{1: "127.0.0.1:1"}, Logger: hclog.NewNullLogger()})
	if err := n.Init(); err != nil {
		f.Fatal(err)
	}

	s, other := Serve(n), &stream{page: 1}
	s.streams[3] = other
	ctx, cancel := context.WithCancel(f.Context())
	cancel() // nothing is waited for

	f.Fuzz(func(t *testing.T, payload []byte) {
		for method, handle := range s.handlers {
			response, err := handle(ctx, transport.Hello{NodeID: 2}, payload)
			if err == nil && (method != transport.MethodLogStart || string(response) != "0") {
				t.Errorf("method %d finds %s in an empty log", method, response)
			}
		}
		if len(s.streams) != 1 || s.streams[3] != other {
			t.Errorf("the readings are %v", s.streams)
		}
	})
}

// Whatever losses a peer names, it gets only batches of those.
func FuzzLosses(f *testing.F) {
	seed(f, []fsm.Loss{{TP: orders, From: 2, To: 5}})
	seed(f, []fsm.Loss{{TP: orders, From: 4, To: -1}, {TP: orders, From: -9, To: 1 << 62}, {TP: fsm.TP{Partition: -1}}})
	log := testLog{first: 3, checkpoint: 5}
	log.commands = append(log.commands, fsm.Control(fsm.KindOpen, fsm.Open{Topic: orders.Topic, Name: "orders", Total: 1, Partitions: []int32{0}}))
	for sequence := range int32(7) {
		log.commands = append(log.commands, fsm.AppendCommand(orders, batch(f, 7, sequence)))
	}

	f.Fuzz(func(t *testing.T, raw []byte) {
		var losses []fsm.Loss
		if json.Unmarshal(raw, &losses) != nil {
			return
		}
		r, err := newReader(t.Context(), log, log.first, uint64(len(log.commands)), losses)
		if err != nil {
			t.Fatal(err)
		}

		st := &stream{reader: r}
		err = decodeFound(&pages{next: func() ([]byte, error) { return st.nextPage(t.Context()) }}, func(got found) error {
			offset := kafkawire.Batch(got.Batch).BaseOffset()
			if !slices.ContainsFunc(losses, func(l fsm.Loss) bool { return l.TP == got.TP && l.From <= offset && offset < l.To }) {
				t.Errorf("%s is in none of %v", describe(got), losses)
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	})
}

// A response means the same wherever its pages end.
func FuzzPages(f *testing.F) {
	seed(f, found{TP: orders, Batch: batch(f, 7, 0)})
	f.Add([]byte(`{"uncertain":true} {"batch":"AA`))

	f.Fuzz(func(t *testing.T, raw []byte) {
		decode := func(size int) (all []found, failed bool) {
			rest := bytes.NewBuffer(raw)
			err := decodeFound(&pages{next: func() ([]byte, error) { return rest.Next(size), nil }}, func(got found) error {
				all = append(all, got)
				return nil
			})
			return all, err != nil
		}

		whole, wholeFailed := decode(pageBytes)
		split, splitFailed := decode(3)
		if !reflect.DeepEqual(whole, split) || wholeFailed != splitFailed {
			t.Errorf("%v, %v in one page, and %v, %v in many", whole, wholeFailed, split, splitFailed)
		}
	})
}
