package export

import (
	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kgo"
)

// appendHeaders appends the record's headers. A null value is nil. The record was checked when it was parsed.
func (r *Record) appendHeaders(headers []kgo.RecordHeader) []kgo.RecordHeader {
	in := kbin.Reader{Src: r.Payload}
	in.VarintBytes() // the key
	in.VarintBytes() // the value
	for n := in.Varint(); n > 0 && in.Ok(); n-- {
		headers = append(headers, kgo.RecordHeader{Key: in.VarintString(), Value: in.VarintBytes()})
	}
	return headers
}
