package snapstore

import (
	"bytes"
	"errors"
	"testing"
)

func TestSnapshotRoundTrip(t *testing.T) {
	for _, s := range []Snapshot{
		{Header{7, 3, "abc"}, []byte("head"), []byte("tail")},
		{Header{1, 0, ""}, nil, nil},
		{Header{1 << 60, 1 << 60, string(bytes.Repeat([]byte{'i'}, maxIncarnation))}, make([]byte, 1<<20), []byte{0}},
	} {
		raw := s.Encode()
		got, err := decodeSnapshot(raw)
		if err != nil {
			t.Fatal(err)
		}
		if got.Header != s.Header || !bytes.Equal(got.State, s.State) || !bytes.Equal(got.Checkpoint, s.Checkpoint) {
			t.Errorf("%+v came back as %+v", s.Header, got.Header)
		}
		for i := range min(len(raw), 64) { // every bit matters
			bad := bytes.Clone(raw)
			bad[i] ^= 1
			if _, err := decodeSnapshot(bad); !errors.Is(err, ErrDamaged) && !errors.Is(err, errSnapshotVersion) {
				t.Errorf("a flipped bit in byte %d: %v", i, err)
			}
		}
		if _, err := decodeSnapshot(raw[:len(raw)-1]); !errors.Is(err, ErrDamaged) {
			t.Errorf("truncated: %v", err)
		}
	}
	if h := (Header{Index: 9, CheckpointIndex: 4, Incarnation: "me"}); h.logNeededAfter("me") != 4 || h.logNeededAfter("you") != 9 {
		t.Error("another node's checkpoint counts, or this node's does not")
	}
}

func FuzzDecodeSnapshot(f *testing.F) {
	good := Snapshot{Header{7, 3, "abc"}, []byte("head"), []byte("tail")}
	f.Add(good.Encode())
	f.Add([]byte(snapshotMagic))
	f.Add([]byte{})
	huge := good.Encode()
	huge[snapshotFixed+3] = 0xff // length of the state
	f.Add(huge)
	f.Fuzz(func(t *testing.T, raw []byte) {
		s, err := decodeSnapshot(raw)
		if err != nil {
			return
		}
		if !bytes.Equal(s.Encode(), raw) {
			t.Error("what was read is not what is written")
		}
	})
}
