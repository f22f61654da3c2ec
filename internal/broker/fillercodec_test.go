package broker

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"

	"lockstep/internal/testkit/brokertest"
	"lockstep/kafkawire"
)

func TestBrokerWithoutZstdGetsFillersInGzip(t *testing.T) {
	const count = 1000
	_, addr := brokertest.New(t, kfake.SeedTopics(1, brokertest.Topic))
	a := newAppender(t, Config{BootstrapServer: addr, RefusedCodecs: func() kafkawire.Codecs { return kafkawire.ParseCodecs("zstd") }})
	filler := kafkawire.AppendGapFiller(nil, count, 1<<61, 0, 0)
	if res := mustAppend(t, mustSession(t, a), 0, filler); res.Err != nil || res.Code != 0 {
		t.Fatalf("%+v", res)
	}

	ctx := brokertest.Context(t)
	r := newReader(t, addr)
	all, err := requestRecords(ctx, r.caller, []scanRange{{topic: brokertest.Topic, maxBytes: streamFetch}})
	if err != nil {
		t.Fatal(err)
	}
	stored := kafkawire.Batch(all.partitions[partitionKey{brokertest.Topic, 0}].RecordBatches)
	if !kafkawire.ParseCodecs("gzip").Has(stored.Codec()) {
		t.Errorf("the broker has the filler in codec %d", stored.Codec())
	}

	last, err := r.LastBatch(ctx, brokertest.Topic, 0, count)
	if err != nil || !sameBatch(last, filler) {
		t.Errorf("the last batch is not the committed one: %v", err)
	}
	inRange, _, err := r.Range(ctx, brokertest.Topic, 0, 0, count, 1)
	if err != nil || !sameBatch(inRange, filler) {
		t.Errorf("the range does not have the committed batch: %v", err)
	}
}
