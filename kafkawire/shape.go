package kafkawire

import (
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// requestShapes has the wire layout (shape) of each served request, so that its lengths can be checked before kmsg
// allocates memory. kmsg accepts any array length up to the number of remaining bytes, and allocates 100 bytes and more
// for each byte of a malicious request. A shape lists the fields in the order of Kafka's schema:
//
//	1 2 4 8  a field of that many bytes; a UUID is "8 8"
//	s b      a string, a byte field; nullable or not
//	(x)      an array of plain values
//	[x y]    an array of structs
//	<x y>    a struct outside an array; ?<x y> may be null
//	{n x}    tagged field n; listed only if kmsg decodes it, in whatever version
//	x@3      x from version 3 on; x@0-3 in versions 0 to 3
//
// So Heartbeat, "s 4 s s@3", is group id, generation, member id and, from version 3 on, group instance id.
var requestShapes = map[kmsg.Key]string{
	kmsg.Produce:                 "s 2 4 [s@0-12 8@13 8@13 [4 b]]",
	kmsg.Fetch:                   "4@0-14 4 4 4 1 4@7 4@7 [s@0-12 8@13 8@13 [4 4@9 8 4@12 8@5 4 {0 8 8} {1 8}]] [s@0-12 8@13 8@13 (4)]@7 s@11 {0 s} {1 <4 8>}",
	kmsg.ListOffsets:             "4 1@2 [s [4 4@4 8]] 4@10",
	kmsg.Metadata:                "[8@10 8@10 s] 1@4 1@8-10 1@8",
	kmsg.OffsetCommit:            "s 4 s s@7 8@2-4 [s@0-9 8@10 8@10 [4 8 4@6 s]]",
	kmsg.OffsetFetch:             "s@0-7 [s (4)]@0-7 [s s@9 4@9 [s@0-9 8@10 8@10 (4)]]@8 1@7",
	kmsg.FindCoordinator:         "s@0-3 1@1 (s)@4",
	kmsg.JoinGroup:               "s 4 4@1 s s@5 s [s b] s@8",
	kmsg.Heartbeat:               "s 4 s s@3",
	kmsg.LeaveGroup:              "s s@0-2 [s s s@5]@3",
	kmsg.SyncGroup:               "s 4 s s@3 s@5 s@5 [s b]",
	kmsg.DescribeGroups:          "(s) 1@3",
	kmsg.ListGroups:              "(s)@4 (s)@5",
	kmsg.ConsumerGroupHeartbeat:  "s s 4 s s 4 (s) s@1 s [8 8 (4)]",
	kmsg.ConsumerGroupDescribe:   "(s) 1",
	kmsg.SASLHandshake:           "s",
	kmsg.ApiVersions:             "s@3 s@3",
	kmsg.CreateTopics:            "[s 4 2 [4 (4)] [s s]] 4 1",
	kmsg.DeleteTopics:            "(s)@0-5 [s 8 8]@6 4",
	kmsg.DeleteRecords:           "[s [4 8]] 4",
	kmsg.InitProducerID:          "s 4 8@3 2@3",
	kmsg.OffsetForLeaderEpoch:    "4@3 [s [4 4 4]]",
	kmsg.DescribeACLs:            "1 s 1 s s 1 1",
	kmsg.CreateACLs:              "[1 s 1 s s 1 1]",
	kmsg.DeleteACLs:              "[1 s 1 s s 1 1]",
	kmsg.DescribeConfigs:         "[1 s (s)] 1 1@3",
	kmsg.AlterConfigs:            "[1 s [s s]] 1",
	kmsg.DescribeLogDirs:         "[s (4)]",
	kmsg.SASLAuthenticate:        "b",
	kmsg.CreatePartitions:        "[s 4 [(4)]] 4 1",
	kmsg.DeleteGroups:            "(s)",
	kmsg.IncrementalAlterConfigs: "[1 s [s 1 s]] 1",
	kmsg.OffsetDelete:            "s [s [4]]",
	kmsg.DescribeClientQuotas:    "[s 1 s] 1",
	kmsg.AlterClientQuotas:       "[[s s] [s 8 1]] 1",
	kmsg.DescribeCluster:         "1 1@1 1@2",

	kmsg.AddPartitionsToTxn:   "s 8 2 [s (4)]",
	kmsg.AddOffsetsToTxn:      "s 8 2 s",
	kmsg.EndTxn:               "s 8 2 1",
	kmsg.TxnOffsetCommit:      "s s 8 2 4@3 s@3 s@3 [s [4 8 4@2 s]]",
	kmsg.DescribeProducers:    "[s (4)]",
	kmsg.DescribeTransactions: "(s)",
	kmsg.ListTransactions:     "(s) (8) 8@1 s@2",

	kmsg.DescribeUserSCRAMCredentials: "[s]",
	kmsg.AlterUserSCRAMCredentials:    "[s 1] [s 1 4 b b]",

	kmsg.ElectLeaders:               "1@1 [s (4)] 4",
	kmsg.AlterPartitionAssignments:  "4 1@1 [s [4 (4)]]",
	kmsg.ListPartitionReassignments: "4 [s (4)]",
	kmsg.DescribeQuorum:             "[s [4]]",
	kmsg.ListConfigResources:        "(1)@1",
	kmsg.DescribeTopicPartitions:    "[s] 4 ?<s 4>",

	kmsg.ShareGroupHeartbeat:       "s s 4 s (s)",
	kmsg.ShareGroupDescribe:        "(s) 1",
	kmsg.ShareFetch:                "s s 4 4 4 4 4 4 1@2 1@2 [8 8 [4 [8 8 (1)]]] [8 8 (4)]",
	kmsg.ShareAcknowledge:          "s s 4 1@2 [8 8 [4 [8 8 (1)]]]",
	kmsg.DescribeShareGroupOffsets: "[s [s (4)]]",
	kmsg.AlterShareGroupOffsets:    "s [s [4 8]]",
	kmsg.DeleteShareGroupOffsets:   "s [s]",

	kmsg.StreamsGroupHeartbeat: "s s 4 4 s s 4 ?<4 [s (s) (s) [s 4 2 [s s]] (s) [s 4 2 [s s]] [(2) (2) (2)]]> " +
		"[s (4)] [s (4)] [s (4)] s ?<s 2> [s s] [s 4 8] [s 4 8] 1",
	kmsg.StreamsGroupDescribe: "(s) 1",
}

// field is one field of a shape.
type field struct {
	kind         byte // '1', '2', '4', '8' bytes; 's', 'b'; '(' and '[' for arrays; '{', '<' and '?'
	since, until int16
	elem         []field // of arrays, tagged fields and structs
	tag          uint32  // of tagged fields
}

// compiledShapes is never modified after init.
var compiledShapes = compileShapes(requestShapes)

func compileShapes(shapes map[kmsg.Key]string) map[int16][]field {
	all := make(map[int16][]field, len(shapes))
	for key, text := range shapes {
		p := shapeParser{text: text}
		all[int16(key)] = p.fields(0)
	}
	return all
}

// shapeParser parses the notation of requestShapes. It does not check it: the texts are in
// this package, and tests compare the shapes with kmsg's messages.
type shapeParser struct {
	text string
	pos  int
}

func (p *shapeParser) fields(end byte) (all []field) {
	for p.pos < len(p.text) && p.text[p.pos] != end {
		f := field{kind: p.text[p.pos], until: 1<<15 - 1}
		p.pos++
		switch f.kind {
		case ' ':
			continue
		case '(':
			f.elem = p.fields(')')
		case '[':
			f.elem = p.fields(']')
		case '<':
			f.elem = p.fields('>')
		case '?':
			p.pos++
			f.elem = p.fields('>')
		case '{':
			f.tag = uint32(p.text[p.pos] - '0')
			p.pos++
			f.elem = p.fields('}')
		}
		if p.pos < len(p.text) && p.text[p.pos] == '@' {
			p.pos++
			f.since, f.until = p.versions()
		}
		all = append(all, f)
	}
	p.pos++ // the closing bracket
	return all
}

func (p *shapeParser) versions() (since, until int16) {
	n := strings.IndexAny(p.text[p.pos:]+" ", " )]")
	first, last, bounded := strings.Cut(p.text[p.pos:p.pos+n], "-")
	p.pos += n
	since = shapeVersion(first)
	if !bounded {
		return since, 1<<15 - 1
	}
	return since, shapeVersion(last)
}

func shapeVersion(text string) int16 {
	v, _ := strconv.ParseInt(text, 10, 16)
	return int16(v)
}

// checkRequestShape returns ErrMalformed unless the body is complete. Like Kafka it ignores
// bytes after the known fields: librdkafka 2.1 to 2.16 leaves a byte there when it asks for
// all topics. It returns ErrUnsupportedVersion for a request that is not in the allow-list.
func checkRequestShape(key, version int16, body []byte) error {
	api, ok := Lookup(key)
	if !ok || !api.Accepts(version) {
		return ErrUnsupportedVersion
	}
	w := shapeWalk{buf: body, version: version, flexible: formOf(key).flexible(version)}
	w.fields(compiledShapes[key], true)
	return w.err
}

// maxElements is the most array elements of a request in total. An element may be sent in two bytes, but takes some
// hundred once it is decoded and has its response.
const maxElements = 1 << 20

type shapeWalk struct {
	reader
	version  int16
	flexible bool
	elements int
}

// fields reads one struct, or one element of a plain array, which has no tagged fields.
func (w *shapeWalk) fields(all []field, tagged bool) {
	known := false
	for i := range all {
		f := &all[i]
		if w.version < f.since || w.version > f.until {
			continue
		}
		switch f.kind {
		case 's':
			w.nullableString(w.flexible)
		case 'b':
			w.nullableBytes(w.flexible)
		case '(', '[':
			for range w.arrayLen(w.flexible, 1) {
				w.elements++
				if w.elements > maxElements {
					w.fail("too many elements")
				}
				w.fields(f.elem, f.kind == '[')
				if w.err != nil {
					return
				}
			}
		case '<':
			w.fields(f.elem, true)
		case '?':
			if there := w.span(1); w.err == nil && int8(there[0]) != -1 { // as kmsg reads it
				w.fields(f.elem, true)
			}
		case '{':
			known = true
		default:
			w.span(int(f.kind - '0'))
		}
	}
	if known {
		w.knownTags(all)
		return
	}
	w.tags(tagged && w.flexible)
}

// knownTags reads the tagged fields of a struct, including the content of those in its
// shape.
func (w *shapeWalk) knownTags(all []field) {
	for range w.tagCount(w.flexible) {
		tag := w.uvarint()
		value := w.span(int(w.uvarint()))
		for i := range all {
			if f := &all[i]; f.kind == '{' && uint64(f.tag) == uint64(tag) && w.err == nil {
				inner := shapeWalk{buf: value, version: w.version, flexible: true}
				inner.fields(f.elem, false)
				w.err = inner.err
			}
		}
	}
}
