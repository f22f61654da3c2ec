package partlog

import (
	"encoding/binary"
	"testing"

	"lockstep/kafkawire"
)

// Whichever attempt lands first, a broker turns down all others, and takes the next turn.
func TestAttemptsShutEachOtherOut(t *testing.T) {
	for _, turn := range []int16{0, Turns - 2} {
		w := Writer{brokerProducerBase, turn}
		nextEpoch, nextCoordinator := Writer{w.Producer, turn + 1}.epoch(), int32(Writer{w.Producer, turn + 1}.epoch())
		for first := range MarkerAttempts {
			producer, coordinator := w.MarkerEpochs(first)
			if producer <= w.epoch() || producer >= nextEpoch || coordinator >= nextCoordinator {
				t.Errorf("attempt %d of turn %d has the epochs %d and %d", first, turn, producer, coordinator)
			}
			for second := range MarkerAttempts {
				if p, c := w.MarkerEpochs(second); second != first && p >= producer && c >= coordinator {
					t.Errorf("attempt %d would land behind attempt %d", second, first)
				}
			}
		}
	}
}

func TestMarkerIsTheSameForEveryAttempt(t *testing.T) {
	w := Writer{brokerProducerBase + 5, Turns - 1}
	want := Position{Offset: 9}.NewMarker(w, Commit)
	for attempt := range MarkerAttempts {
		epoch, _ := w.MarkerEpochs(attempt)
		for _, commit := range []bool{true, false} {
			b := kafkawire.AppendMarker(nil, w.Producer, epoch, commit)
			binary.BigEndian.PutUint64(b, 9)
			got, err := Read(1, b)
			if err != nil || len(b) != kafkawire.MarkerLen {
				t.Fatalf("%d bytes: %v", len(b), err)
			}
			if same := (Position{}).Advance(got) == (Position{}).Advance(want); same != commit || (want.Differs(got, true) == "") != commit {
				t.Errorf("attempt %d, commit %t: same hash %t; it %s", attempt, commit, same, want.Differs(got, true))
			}
		}
	}
}
