package server

import (
	"bytes"
	"io"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
)

// A broker's own leader epochs reach no consumer, whether the response is read whole or passed
// on while it comes.
func TestFetchedBatchesHaveOneLeaderEpoch(t *testing.T) {
	fetchedEpochs(t, 0)
	fetchedEpochs(t, 0x0105) // of an adopted partition
}

func fetchedEpochs(t *testing.T, shown int32) {
	for name, sizes := range map[string][]int{
		"whole":    {10, 300, 1},
		"streamed": {10, 700, 300 << 10, 1, 20 << 10, 64 << 10, 5},
	} {
		t.Run(name, func(t *testing.T) {
			const version = 12
			answer := func(corr, epoch int32) []byte {
				_, resp := fetchAnswer(version, 0, 0)
				p := &resp.Topics[0].Partitions[0]
				p.PreferredReadReplica = -1
				for _, size := range sizes {
					b := kmsg.RecordBatch{Length: int32(49 + size), PartitionLeaderEpoch: epoch, Magic: 2, Records: bytes.Repeat([]byte{0xff}, size)}
					p.RecordBatches = b.AppendTo(p.RecordBatches)
				}
				return kafkawire.AppendResponse(nil, int16(kmsg.Fetch), version, corr, resp)
			}
			f, b := newHandFixture(t)
			f.cluster.update(func(v *proxy.View) {
				if adopted := *v.Topics.Named("orders"); shown > 0 {
					adopted.Epochs = []int32{shown}
					v.Topics.Put(&adopted)
				}
			})
			c := f.dial()
			want := answer(c.send(oneFetch(version)), shown)
			up := b.next()
			frame := answer(int32(b.asked(up)), 0x01020304)
			f.awaitWriter()
			written := make(chan error, 1)
			go func() { _, err := up.Write(frame); written <- err }()
			got := make([]byte, len(want))
			if _, err := io.ReadFull(c.nc, got); err != nil || <-written != nil {
				t.Fatalf("the answer is incomplete: %v", err)
			}
			if !bytes.Equal(got, want) {
				t.Errorf("the answer is not the broker's with leader epoch %d", shown)
			}
		})
	}
}
