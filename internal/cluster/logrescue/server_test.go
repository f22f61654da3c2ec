package logrescue

import (
	"testing"

	"github.com/hashicorp/go-hclog"

	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/apply/spool"
)

// streamInSpool returns a stream that has sent one page, and is in the middle of the spool.
func streamInSpool() *stream {
	return &stream{page: 1, reader: &reader{spooled: spooled{current: new(spool.Reader)}}}
}

func readsSpool(st *stream) bool { return st.reader.spooled.current != nil }

func TestDroppedStreamClosesItsSpoolReader(t *testing.T) {
	n := raftnode.New(raftnode.Config{ClusterID: "test", NodeID: 1, DataDir: t.TempDir(), Version: "test", Groups: 3,
		Listen: "127.0.0.1:1", Peers: map[int32]string{1: "127.0.0.1:1"}, Logger: hclog.NewNullLogger()})
	if err := n.Init(); err != nil {
		t.Fatal(err)
	}
	s := Serve(n)

	for name, c := range map[string]struct {
		page      int
		continues bool
	}{
		"the caller starts again":          {0, false},
		"the caller asks for the next one": {1, true},
		"the caller asks for a wrong page": {2, false},
	} {
		st := streamInSpool()
		s.streams[2] = st
		got, err := s.takeStream(t.Context(), 2, request{Group: 1, Page: c.page})
		if (got == st) != c.continues || readsSpool(st) != c.continues {
			t.Errorf("%s: the stream continues: %t, its spool reader is open: %t, error: %v", name, got == st, readsSpool(st), err)
		}
	}
}

func TestReplacedStreamClosesItsSpoolReader(t *testing.T) {
	s := &Server{streams: make(map[int32]*stream)}
	first, second := streamInSpool(), streamInSpool()
	s.keepStream(2, first)
	s.keepStream(2, second)
	if readsSpool(first) || !readsSpool(second) {
		t.Errorf("the replaced stream's spool reader is open: %t, and the new stream's: %t", readsSpool(first), readsSpool(second))
	}
}
