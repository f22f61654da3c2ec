package logsize

import (
	"math/rand/v2"
	"testing"
)

// sizedLog is a log whose entries' sizes are known one by one.
type sizedLog struct {
	Sizes
	rng         *rand.Rand
	sizes       map[uint64]int64
	first, next uint64
}

func (s *sizedLog) bytesExpected(after uint64) (n int64) {
	for i := max(after+1, s.first); i < s.next; i++ {
		n += s.sizes[i]
	}
	return n
}

func (s *sizedLog) check(t *testing.T, what string) {
	t.Helper()
	for range 5 {
		at := s.first + s.rng.Uint64N(s.next-s.first+2)
		if got, want := s.BytesAfter(at), s.bytesExpected(at); got > want+BlockBytes+EntryOverhead || got < want-BlockBytes-EntryOverhead {
			t.Fatalf("%s: %d bytes after %d, want about %d", what, got, at, want)
		}
	}
	to := s.first + s.rng.Uint64N(s.next-s.first+2)
	if after := s.first + s.rng.Uint64N(s.next-s.first+2); s.BytesBetween(after, to) != max(0, s.BytesAfter(after)-s.BytesAfter(to)) {
		t.Fatalf("%s: %d bytes between %d and %d, want %d", what, s.BytesBetween(after, to), after, to, max(0, s.BytesAfter(after)-s.BytesAfter(to)))
	}
	if got := s.BytesAfter(s.next - 1); got != 0 {
		t.Fatalf("%s: %d bytes after the last entry", what, got)
	}
	keep := s.rng.Int64N(s.TotalBytes() + 1)
	if at := s.IndexKeeping(keep); s.BytesAfter(at) < keep {
		t.Fatalf("%s: %d bytes after %d, asked for %d", what, s.BytesAfter(at), at, keep)
	} else if at+1 < s.next && at > 0 && s.BytesAfter(at+1) > keep+BlockBytes {
		t.Fatalf("%s: %d would do for %d bytes, got %d", what, at+1, keep, at)
	}
	if first, last := s.Span(); first != s.first || last != s.next-1 {
		t.Fatalf("%s: %d to %d, want %d to %d", what, first, last, s.first, s.next-1)
	}
}

// The sizes of blocks match the sizes of their entries, except for a part of one block.
func TestLogSizes(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	s := &sizedLog{rng: rng, sizes: make(map[uint64]int64), first: 1, next: 1}
	for round := range 300 {
		for range 1 + rng.IntN(400) {
			n := rng.IntN(300)
			if rng.IntN(50) == 0 {
				n = rng.IntN(1 << 20)
			}
			s.Add(s.next, n)
			s.sizes[s.next] = int64(n) + EntryOverhead
			s.next++
		}
		s.check(t, "added")
		switch round % 3 {
		case 0:
			to := s.first + rng.Uint64N((s.next-s.first+1)/2)
			s.DeleteUpTo(to)
			s.first = to + 1
			if s.first < s.next {
				s.check(t, "trimmed")
			}
		case 1:
			from := s.next - rng.Uint64N((s.next-s.first+1)/4+1)
			s.DeleteFrom(from)
			s.next = from
			if s.first < s.next {
				s.check(t, "truncated")
			}
		}
	}
	s.DeleteUpTo(s.next)
	if s.TotalBytes() != 0 {
		t.Errorf("%d bytes in an empty log", s.TotalBytes())
	}
	if f, l := s.Span(); f != 0 || l != 0 {
		t.Errorf("an empty log from %d to %d", f, l)
	}
}
