package weakbroker

import "github.com/twmb/franz-go/pkg/kmsg"

type partitionOf struct {
	topic     string
	partition int32
}

// offsets say how a partition's log end offset differs from that of the broker behind.
type offsets struct {
	end    int64 // after the last accepted batch
	hidden int64 // taken by refused batches since then
	kept   int64 // of a deleted topic of that name
}

// noteBatch notes an appended batch of count records.
func (f *Front) noteBatch(at partitionOf, base, count int64, refused bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	o := f.offsets[at]
	if refused {
		o.hidden += count
	} else {
		o.end, o.hidden = base+count, 0
	}
	f.offsets[at] = o
}

func (f *Front) noteDeleted(topic string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for at, o := range f.offsets {
		if at.topic == topic {
			f.offsets[at] = offsets{kept: o.kept + o.end}
		}
	}
}

// listOffsets edits the responses about log end offsets and timestamps.
func (f *Front) listOffsets(req *kmsg.ListOffsetsRequest) func(kmsg.Response) {
	asked := make(map[partitionOf]int64)
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			asked[partitionOf{t.Topic, p.Partition}] = p.Timestamp
		}
	}
	return func(resp kmsg.Response) {
		f.mu.Lock()
		defer f.mu.Unlock()
		for _, t := range resp.(*kmsg.ListOffsetsResponse).Topics {
			for i := range t.Partitions {
				p := &t.Partitions[i]
				at := partitionOf{t.Topic, p.Partition}
				if f.weak[NoTimeSearch] && asked[at] >= 0 {
					p.Offset = 500
				}
				if o := f.offsets[at]; asked[at] == -1 && p.ErrorCode == 0 {
					p.Offset -= o.hidden
					if f.weak[KeepsOffsets] {
						p.Offset += o.kept
					}
				}
			}
		}
	}
}
