package weakbroker

import (
	"encoding/binary"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

// sequenceOf identifies a producer's sequence in one partition.
type sequenceOf struct {
	producer  int64
	topic     string
	partition int32
}

// weaken edits a request. The function that it returns edits the response; nil means no edit.
func (f *Front) weaken(req kmsg.Request) func(kmsg.Response) {
	if f.weak[Redpanda] {
		return f.asRedpanda(req)
	}
	switch req := req.(type) {
	case *kmsg.ProduceRequest:
		return f.produce(req)
	case *kmsg.FetchRequest:
		if wait := req.MaxWaitMillis; f.weak[WaitsEach] {
			req.MaxWaitMillis = 0
			for _, t := range req.Topics {
				req.MaxWaitMillis += wait * int32(len(t.Partitions))
			}
		}
	case *kmsg.ListOffsetsRequest:
		return f.listOffsets(req)
	case *kmsg.MetadataRequest:
		return f.metadata
	case *kmsg.CreateTopicsRequest:
		if f.weak[NoSettings] {
			for i := range req.Topics {
				req.Topics[i].Configs = nil
			}
		}
	case *kmsg.DeleteTopicsRequest:
		if f.weak[NoDelete] { // the response says that they are gone
			names := req.TopicNames
			req.TopicNames, req.Topics = nil, nil
			return func(resp kmsg.Response) {
				for _, name := range names {
					t := kmsg.NewDeleteTopicsResponseTopic()
					t.Topic = new(name)
					resp.(*kmsg.DeleteTopicsResponse).Topics = append(resp.(*kmsg.DeleteTopicsResponse).Topics, t)
				}
			}
		}
		for _, name := range req.TopicNames {
			f.noteDeleted(name)
		}
	case *kmsg.IncrementalAlterConfigsRequest:
		return f.alterConfigs
	case *kmsg.DescribeConfigsRequest:
		if lines := f.settings(); lines != nil {
			return func(resp kmsg.Response) { addSettings(resp, lines) }
		}
	case *kmsg.FindCoordinatorRequest, *kmsg.DescribeClientQuotasRequest:
		if f.weak[ShortResponses] {
			return func(kmsg.Response) {}
		}
	}
	return nil
}

func (f *Front) settings() (all []kmsg.DescribeConfigsResponseResourceConfig) {
	for w := range f.weak {
		if w == LaxAuthorizer {
			w = Setting("authorizer.class.name", "example.LaxAuthorizer")
		}
		name, value, isSetting := strings.Cut(string(w), "=")
		if !isSetting {
			continue
		}

		setting := kmsg.NewDescribeConfigsResponseResourceConfig()
		setting.Name, setting.Source, setting.IsSensitive = name, kmsg.ConfigSourceStaticBrokerConfig, value == ""
		if value != "" {
			setting.Value = &value
		}
		all = append(all, setting)
	}
	return all
}

func addSettings(resp kmsg.Response, settings []kmsg.DescribeConfigsResponseResourceConfig) {
	resources := resp.(*kmsg.DescribeConfigsResponse).Resources
	for i := range resources {
		if r := &resources[i]; r.ResourceType == kmsg.ConfigResourceTypeBroker && r.ResourceName != "" {
			r.Configs = append(r.Configs, settings...)
		}
	}
}

// placeholders are APIs that Chronik offers and has not implemented.
var placeholders = []kmsg.Key{kmsg.DescribeClientQuotas, kmsg.AlterClientQuotas, kmsg.DescribeUserSCRAMCredentials,
	kmsg.AlterUserSCRAMCredentials, kmsg.DescribeProducers, kmsg.DescribeTransactions, kmsg.ListTransactions}

// onlyUnsupported returns a placeholder's response: an error code, whatever the API's schema is.
func onlyUnsupported(correlation int32) []byte {
	answer := binary.BigEndian.AppendUint32(kafkawire.AppendFrameSize(nil, 6), uint32(correlation))
	return binary.BigEndian.AppendUint16(answer, uint16(kerr.UnsupportedVersion.Code))
}

// shorten removes the last byte of some responses.
func (f *Front) shorten(answer []byte, key int16) []byte {
	if f.weak[ShortResponses] && (key == int16(kmsg.FindCoordinator) || key == int16(kmsg.DescribeClientQuotas)) {
		answer = answer[:len(answer)-1]
		binary.BigEndian.PutUint32(answer, uint32(len(answer)-4))
	}
	return answer
}

func (f *Front) metadata(resp kmsg.Response) {
	m := resp.(*kmsg.MetadataResponse)
	if f.weak[Chronik] {
		f.identify(m, "chronik-stream")
	}
	for i := range m.Topics {
		if f.weak[NoTopicIDs] {
			m.Topics[i].TopicID = [16]byte{}
		}
	}
}

func (f *Front) alterConfigs(resp kmsg.Response) {
	r := resp.(*kmsg.IncrementalAlterConfigsResponse)
	for i := range r.Resources {
		if f.weak[NoSettings] {
			r.Resources[i].ErrorCode = kerr.InvalidConfig.Code
		}
	}
}

// produce checks sequences itself. The broker behind appends refused batches, too: the offset
// is already assigned.
func (f *Front) produce(req *kmsg.ProduceRequest) func(kmsg.Response) {
	addUnread := func(kmsg.Response) {}
	if f.weak[Codecs] {
		addUnread = f.dropUnread(req)
	}
	refused, counts := make(map[partitionOf]int16), make(map[partitionOf]int64)
	for i := range req.Topics {
		t := &req.Topics[i]
		for j := range t.Partitions {
			p := &t.Partitions[j]
			b, _, err := kafkawire.ParseBatch(p.Records)
			if err != nil {
				continue
			}
			counts[partitionOf{t.Topic, p.Partition}] = int64(b.Count())
			if b.ProducerID() < 0 || !f.weak[Sequences] && !f.weak[Forgets] {
				continue
			}
			code := f.follow(sequenceOf{b.ProducerID(), t.Topic, p.Partition}, b)
			if code == 0 && !f.weak[Sequences] {
				continue // the broker behind recognises repeats
			}
			if code != 0 {
				refused[partitionOf{t.Topic, p.Partition}] = code
			}
			kafkawire.SetProducer(b, -1, -1, -1)
		}
	}
	return func(resp kmsg.Response) {
		r := resp.(*kmsg.ProduceResponse)
		for i := range r.Topics {
			for j := range r.Topics[i].Partitions {
				p := &r.Topics[i].Partitions[j]
				at := partitionOf{r.Topics[i].Topic, p.Partition}
				if p.ErrorCode == 0 {
					f.noteBatch(at, p.BaseOffset, counts[at], refused[at] != 0)
				}
				if code := refused[at]; code != 0 {
					p.BaseOffset, p.ErrorCode = -1, code
					if f.weak[Silent] {
						p.ErrorCode = 0
					}
				}
			}
		}
		addUnread(resp)
	}
}

// dropUnread removes batches in snappy and lz4 from a request. They take no offset. The
// function that it returns adds the responses.
func (f *Front) dropUnread(req *kmsg.ProduceRequest) func(kmsg.Response) {
	var answers []kmsg.ProduceResponseTopic
	for i := range req.Topics {
		t := &req.Topics[i]
		t.Partitions = slices.DeleteFunc(t.Partitions, func(p kmsg.ProduceRequestTopicPartition) bool {
			b, _, err := kafkawire.ParseBatch(p.Records)
			if err != nil || !unread.Has(b.Codec()) {
				return false
			}
			a := kmsg.NewProduceResponseTopicPartition()
			a.Partition, a.BaseOffset = p.Partition, -1
			if !f.weak[Silent] {
				a.ErrorCode = kerr.CorruptMessage.Code
			}
			answers = append(answers, kmsg.ProduceResponseTopic{Topic: t.Topic, TopicID: t.TopicID, Partitions: []kmsg.ProduceResponseTopicPartition{a}})
			return true
		})
	}
	return func(resp kmsg.Response) {
		r := resp.(*kmsg.ProduceResponse)
		r.Topics = append(slices.DeleteFunc(r.Topics, func(t kmsg.ProduceResponseTopic) bool { return len(t.Partitions) == 0 }), answers...)
	}
}

// unread are the codecs that Codecs is about.
var unread = kafkawire.ParseCodecs("snappy,lz4")

// follow returns the error code for a batch that does not follow its producer's last one, 0 if
// it does. With Forgets alone, the broker behind checks all but a producer's first batch.
func (f *Front) follow(at sequenceOf, b kafkawire.Batch) int16 {
	f.mu.Lock()
	defer f.mu.Unlock()
	next, known := f.producers[at]
	switch seq := b.BaseSequence(); {
	case known && !f.weak[Sequences]:
		return 0
	case seq == next:
		f.producers[at] = next + b.Count()
		return 0
	case seq < next:
		return kerr.DuplicateSequenceNumber.Code
	}
	return kerr.OutOfOrderSequenceNumber.Code
}
