//go:build e2e

package protocol

import (
	"bytes"
	"cmp"
	"fmt"
	"reflect"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// requestPlace is what a request finds where it is played again, in place of
// what it was about: a topic and a group that no other request changes, and the
// id of a member of that group. Without them hardly one would succeed.
type requestPlace struct{ topic, group, member string }

// play records a request that a client sent elsewhere.
func (r *recorder) play(name string, req kmsg.Request) *exchange {
	own := r.of(fmt.Sprintf("played%d", len(r.list)))
	place := requestPlace{topic: own, group: r.of("played")}
	switch q := req.(type) {
	case *kmsg.ProduceRequest:
		for i := range q.Topics { // version 13 has only the id that the topic had elsewhere
			q.Topics[i].Topic = cmp.Or(q.Topics[i].Topic, harness.RecordedTopic)
		}
	case *kmsg.DeleteTopicsRequest, *kmsg.CreatePartitionsRequest:
		if bytes.Contains(req.AppendTo(nil), []byte(harness.MadeTopic)) {
			r.created(harness.NewTopic(place.topic, 1))
		}
	case *kmsg.JoinGroupRequest:
		place.group = own
		if q.MemberID != "" { // it comes back
			r.prepare(joinVersion, func(*harness.Side) kmsg.Request {
				first := *q
				first.Group, first.MemberID, first.RebalanceTimeoutMillis = own, "", first.SessionTimeoutMillis
				return &first
			}).after = remember(own)
		}
	case *kmsg.ConsumerGroupHeartbeatRequest:
		place.group = own
	case *kmsg.LeaveGroupRequest, *kmsg.SyncGroupRequest:
		place.group = own
		r.joined(own, false)
	case *kmsg.HeartbeatRequest, *kmsg.OffsetCommitRequest, *kmsg.OffsetFetchRequest, *kmsg.DescribeGroupsRequest, *kmsg.DeleteGroupsRequest:
		if len(r.list) == 0 {
			r.joined(place.group, true)
		}
	}
	return r.addFor(name, func(s *harness.Side) kmsg.Request {
		placed, here := harness.CloneRequest(req), place // both sides are asked at once
		here.member = s.Members[place.group]
		here.put("", reflect.ValueOf(placed).Elem())
		return placed
	})
}

// put replaces what is in a field, and in all that is below it.
func (p requestPlace) put(field string, v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			p.put(field, v.Elem())
		}
	case reflect.Slice:
		for i := range v.Len() {
			p.put(field, v.Index(i))
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.Type != reflect.TypeFor[kmsg.Tags]() {
				p.put(f.Name, v.Field(i))
			}
		}
	case reflect.String:
		v.SetString(p.text(field, v.String()))
	case reflect.Int16, reflect.Int32:
		if (field == "Generation" || field == "ReplicationFactor") && v.Int() > 0 {
			v.SetInt(1)
		}
	}
}

func (p requestPlace) text(field, s string) string {
	switch {
	case strings.Contains(s, harness.NoID):
		return p.member
	case s == harness.RecordedGroup, s == harness.RecordedEpochGroup:
		return p.group
	case s == harness.MadeTopic:
		return p.topic
	case field == "Protocol" && s != "": // of SyncGroup: the one that joined has chosen
		return "range"
	}
	return s
}
