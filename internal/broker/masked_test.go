package broker

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"

	"lockstep/internal/testkit/brokertest"
	"lockstep/kafkawire"
)

// In serial mode the broker stores batches without a producer id that it could check, and the
// reader returns them as they were committed.
func TestMaskedProducer(t *testing.T) {
	_, addr := brokertest.New(t, kfake.SeedTopics(1, "masked"))
	a := newAppender(t, Config{BootstrapServer: addr})
	a.SetMode(Serial)
	s, r := mustSession(t, a), newReader(t, addr)
	if s.Fences() {
		t.Error("the session fences")
	}
	for i, size := range []int{10, 100 << 10} {
		batch := makeBatch(int32(i), 1, size)
		if res := mustAppend(t, s, 0, batch); res.Err != nil || res.Code != 0 || res.BaseOffset != int64(i) {
			t.Fatalf("%+v", res)
		}
		got, err := r.LastBatch(brokertest.Context(t), brokertest.Topic, 0, int64(i)+1)
		if err != nil || !sameBatch(got, batch) {
			t.Errorf("%d bytes: read back changed, %v", size, err)
		}
		stored, err := r.LastAsStored(brokertest.Context(t), brokertest.Topic, 0, int64(i)+1)
		if err != nil {
			t.Fatal(err)
		}
		if b := kafkawire.Batch(stored); !b.ChecksumOK() || b.ProducerID() != ^int64(applierPID) {
			t.Errorf("stored with producer %d, checksum right: %v", b.ProducerID(), b.ChecksumOK())
		}
	}
}
