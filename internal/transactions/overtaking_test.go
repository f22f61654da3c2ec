package transactions

import (
	"testing"
)

func TestPutOffBatchesAreBounded(t *testing.T) {
	var o putOff
	of := func(producer int64) sender { return sender{Producer: producer} }
	for n := range int64(maxPutOff + 1) {
		o.note(of(n), 0)
	}
	unknown := func() bool { return false }
	if len(o.lowest) > maxPutOff || !o.overtakes(of(maxPutOff), 1, unknown) || o.overtakes(of(maxPutOff), 0, unknown) {
		t.Errorf("%d are noted, or the second batch of one more overtakes its first", len(o.lowest))
	}
}
