package raftnode

import (
	"bytes"
	"errors"
	"testing"
)

func TestSnapshotRoundTrip(t *testing.T) {
	for _, s := range []snapshot{
		{snapshotHeader{7, 3, "abc"}, []byte("head"), []byte("tail")},
		{snapshotHeader{1, 0, ""}, nil, nil},
		{snapshotHeader{1 << 60, 1 << 60, string(bytes.Repeat([]byte{'i'}, maxIncarnation))}, make([]byte, 1<<20), []byte{0}},
	} {
		raw := s.encode()
		got, err := decodeSnapshot(raw)
		if err != nil {
			t.Fatal(err)
		}
		if got.snapshotHeader != s.snapshotHeader || !bytes.Equal(got.state, s.state) || !bytes.Equal(got.checkpoint, s.checkpoint) {
			t.Errorf("%+v came back as %+v", s.snapshotHeader, got.snapshotHeader)
		}
		for i := range min(len(raw), 64) { // every bit matters
			bad := bytes.Clone(raw)
			bad[i] ^= 1
			if _, err := decodeSnapshot(bad); !errors.Is(err, errBadSnapshot) && !errors.Is(err, errSnapshotVersion) {
				t.Errorf("a flipped bit in byte %d: %v", i, err)
			}
		}
		if _, err := decodeSnapshot(raw[:len(raw)-1]); !errors.Is(err, errBadSnapshot) {
			t.Errorf("truncated: %v", err)
		}
	}
	if h := (snapshotHeader{index: 9, checkpointIndex: 4, incarnation: "me"}); h.logNeededAfter("me") != 4 || h.logNeededAfter("you") != 9 {
		t.Error("another node's checkpoint counts, or this node's does not")
	}
}

func FuzzDecodeSnapshot(f *testing.F) {
	good := snapshot{snapshotHeader{7, 3, "abc"}, []byte("head"), []byte("tail")}
	f.Add(good.encode())
	f.Add([]byte(snapshotMagic))
	f.Add([]byte{})
	huge := good.encode()
	huge[snapshotFixed+3] = 0xff // length of the state
	f.Add(huge)
	f.Fuzz(func(t *testing.T, raw []byte) {
		s, err := decodeSnapshot(raw)
		if err != nil {
			return
		}
		if !bytes.Equal(s.encode(), raw) {
			t.Error("what was read is not what is written")
		}
	})
}
