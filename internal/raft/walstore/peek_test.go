package walstore

import (
	"bytes"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
)

func TestPeekReadsWhatGetLogDoes(t *testing.T) {
	l := openOurs(t, t.TempDir(), 16<<10, nil)
	defer l.Close()
	var es entries
	for range 3 {
		must(t, l.StoreLogs(es.add(0, 30, 20_000, 100)))
		must(t, l.DeleteRange(uint64(len(es)), uint64(len(es))))
		es = es[:len(es)-1]
	}

	var got raft.Log
	for _, want := range es {
		if !l.Peek(want.Index, &got, func() bool { return got.Index == want.Index && bytes.Equal(got.Data, want.Data) }) {
			t.Errorf("entry %d differs", want.Index)
		}
	}
	if l.Peek(uint64(len(es))+1, &got, func() bool { return true }) {
		t.Error("a truncated entry was read")
	}
}

// Whatever decodeInPlace accepts, raft-wal decodes to the same entry.
func FuzzDecodeInPlace(f *testing.F) {
	var codec wal.BinaryCodec
	var seed bytes.Buffer
	must(f, codec.Encode(&raft.Log{Index: 300, Term: 2, Data: []byte("data"), Extensions: []byte("sum"), AppendedAt: time.Unix(1, 2)}, &seed))
	for n := range seed.Len() + 1 {
		f.Add(seed.Bytes()[:n])
	}

	f.Fuzz(func(t *testing.T, raw []byte) {
		var got, want raft.Log
		if !decodeInPlace(raw, &got) {
			return
		}
		must(t, codec.Decode(raw, &want))
		if got.Index != want.Index || got.Term != want.Term || got.Type != want.Type || !got.AppendedAt.Equal(want.AppendedAt) ||
			!bytes.Equal(got.Data, want.Data) || !bytes.Equal(got.Extensions, want.Extensions) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	})
}
