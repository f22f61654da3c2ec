package embedded

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

type place struct {
	topic     string
	partition int32
}

// produce appends a transaction's batches, and the plain ones beside them.
func (f *front) produce(req *kmsg.ProduceRequest) (*kmsg.ProduceResponse, error) {
	batches := make(map[place]kafkawire.Batch)
	writers := make(map[[2]int64]bool)
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			b, _, err := kafkawire.ParseBatch(p.Records)
			if err == nil && b.IsTransactional() && !b.IsControl() && b.ProducerID() >= 0 { // kfake checks the others
				batches[place{t.Topic, p.Partition}] = b
				writers[[2]int64{b.ProducerID(), int64(b.ProducerEpoch())}] = true
			}
		}
	}
	if len(writers) > 1 { // Kafka fails the whole request
		resp := req.ResponseKind().(*kmsg.ProduceResponse)
		for _, t := range req.Topics {
			for _, p := range t.Partitions {
				resp.Topics = append(resp.Topics, directResponse(place{t.Topic, p.Partition}, kerr.InvalidProducerIDMapping.Code, -1))
			}
		}
		return resp, nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.append(req, batches)
}

// directResponse returns the response for a batch that is not passed to kfake.
func directResponse(at place, code int16, offset int64) kmsg.ProduceResponseTopic {
	p := kmsg.NewProduceResponseTopicPartition()
	p.Partition = at.partition
	p.ErrorCode = code
	p.BaseOffset = offset
	return kmsg.ProduceResponseTopic{Topic: at.topic, Partitions: []kmsg.ProduceResponseTopicPartition{p}}
}

// append gives kfake a request. batches are those in it that belong to transactions. The caller holds mu.
func (f *front) append(req *kmsg.ProduceRequest, batches map[place]kafkawire.Batch) (*kmsg.ProduceResponse, error) {
	var direct []kmsg.ProduceResponseTopic
	sent := make(map[place]*partition)
	for at, b := range batches {
		p, err := f.prepare(at.topic, at.partition)
		if err != nil {
			return nil, err
		}
		fresh := false
		code := kerr.UnknownTopicOrPartition.Code
		offset := int64(-1)
		if p != nil {
			fresh, code, offset = p.judge(b)
		}
		if fresh {
			toggleDisguise(b)
			sent[at] = p
		} else {
			direct = append(direct, directResponse(at, code, offset))
		}
	}
	for i := range req.Topics {
		t := &req.Topics[i]
		t.Partitions = slices.DeleteFunc(t.Partitions, func(p kmsg.ProduceRequestTopicPartition) bool {
			at := place{t.Topic, p.Partition}
			return batches[at] != nil && sent[at] == nil
		})
	}
	resp, err := askOnNewConn[*kmsg.ProduceResponse](f, req)
	if err != nil {
		return nil, err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if at := (place{t.Topic, p.Partition}); sent[at] != nil && p.ErrorCode == 0 {
				toggleDisguise(batches[at])
				sent[at].note(batches[at], p.BaseOffset)
			}
		}
	}
	resp.Topics = append(resp.Topics, direct...)
	return resp, nil
}

func (f *front) writeMarkers(req *kmsg.WriteTxnMarkersRequest) (kmsg.Response, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	defer f.markers.Set(f.markers.Get() + 1)
	resp := req.ResponseKind().(*kmsg.WriteTxnMarkersResponse)
	for _, m := range req.Markers {
		marker := kmsg.WriteTxnMarkersResponseMarker{ProducerID: m.ProducerID}
		for _, t := range m.Topics {
			codes := kmsg.WriteTxnMarkersResponseMarkerTopic{Topic: t.Topic}
			for _, number := range t.Partitions {
				code, err := f.writeMarker(m, place{t.Topic, number})
				if err != nil {
					return nil, err
				}
				codes.Partitions = append(codes.Partitions, kmsg.WriteTxnMarkersResponseMarkerTopicPartition{Partition: number, ErrorCode: code})
			}
			marker.Topics = append(marker.Topics, codes)
		}
		resp.Markers = append(resp.Markers, marker)
	}
	return resp, nil
}

// writeMarker writes a marker to one partition. The caller holds mu.
func (f *front) writeMarker(m kmsg.WriteTxnMarkersRequestMarker, at place) (code int16, err error) {
	if p := f.find(at.topic, [16]byte{}, at.partition); p == nil || p.producers[m.ProducerID] == nil {
		if info := f.cluster.PartitionInfo(at.topic, at.partition); info != nil && info.LastStableOffset < info.HighWatermark {
			return f.forwardMarker(m, at)
		}
	}
	b := newMarker(&m)
	resp, err := f.append(&kmsg.ProduceRequest{Version: 3, Acks: -1, Topics: []kmsg.ProduceRequestTopic{{Topic: at.topic,
		Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: at.partition, Records: b}}}}}, map[place]kafkawire.Batch{at: b})
	if err != nil {
		return 0, err
	}
	return resp.Topics[0].Partitions[0].ErrorCode, nil
}

// forwardMarker passes a marker on, for a transaction that a client began on the broker itself.
func (f *front) forwardMarker(m kmsg.WriteTxnMarkersRequestMarker, at place) (code int16, err error) {
	m.Topics = []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: at.topic, Partitions: []int32{at.partition}}}
	resp, err := askOnNewConn[*kmsg.WriteTxnMarkersResponse](f, &kmsg.WriteTxnMarkersRequest{Markers: []kmsg.WriteTxnMarkersRequestMarker{m}})
	if err != nil {
		return 0, err
	}
	return resp.Markers[0].Topics[0].Partitions[0].ErrorCode, nil
}
