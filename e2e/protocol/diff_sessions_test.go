//go:build e2e

package protocol

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// sessionStep is one Fetch of a conversation. All but the first name the session that the first opened.
type sessionStep struct {
	epoch     int32
	offsets   []int64 // by partition of the topic read; unnamed: left out
	forget    []int32
	unknown   bool // it also names an unknown topic
	reconnect bool
	waits     bool // for a record, up to longWait
}

const unnamed = -9

// fetchSessionScript compares the last response of each conversation.
func fetchSessionScript(r *recorder) {
	version := r.version
	talk := func(name string, steps ...sessionStep) *exchange {
		x := r.add("in a session: "+name, nil)
		x.talk = func(ctx context.Context, s *harness.Side) (diffOutcome, error) {
			for {
				if out, err := converse(ctx, s, version, steps); !errors.Is(err, kerr.NotLeaderForPartition) {
					return out, err
				}
			}
		}
		return x
	}
	at := func(epoch int32, offsets ...int64) sessionStep { return sessionStep{epoch: epoch, offsets: offsets} }
	idle := at(0, 9, 0)
	talk("no partition", at(0))
	talk("nothing new", idle, at(1), at(2))
	talk("the same offset", at(0, 0, 0), at(1))
	talk("the next offset", at(0, 0, 0), at(1, 9))
	talk("an earlier offset", idle, at(1, 3))
	talk("one more partition", at(0, 9), at(1, unnamed, 0))
	talk("a partition forgotten", at(0, 0, 0), sessionStep{epoch: 1, forget: []int32{0, 77}})
	talk("a partition again", idle, sessionStep{epoch: 1, forget: []int32{1}}, at(2, unnamed, 0))
	talk("named and forgotten", idle, sessionStep{epoch: 1, offsets: []int64{0}, forget: []int32{0}})
	talk("all forgotten", idle, sessionStep{epoch: 1, forget: []int32{0, 1}})
	talk("after all were forgotten", idle, sessionStep{epoch: 1, forget: []int32{0, 1}}, at(2, 0))
	talk("an error", idle, at(1, 10), at(2))
	talk("after an error", idle, at(1, 10), at(2, 9))
	talk("an unknown topic", idle, sessionStep{epoch: 1, unknown: true}, at(2))
	talk("an epoch twice", idle, at(1), at(1))
	talk("a negative epoch", idle, at(-2))
	talk("after a wrong epoch", idle, at(5), at(1))
	talk("closed", idle, at(-1, 9, 0))
	talk("after it was closed", idle, at(-1), at(1))
	talk("opened again", idle, at(0, 9, 0))
	talk("after it was opened again", idle, at(0, 9, 0), at(1))
	talk("on another connection", idle, sessionStep{epoch: 1, reconnect: true})

	talk("a wait", idle, sessionStep{epoch: 1, waits: true}).held = true
	talk("a wait after an unknown topic", idle, sessionStep{epoch: 1, unknown: true}, sessionStep{epoch: 2, waits: true}).held = true
	talk("a wait after an error", idle, at(1, 10), sessionStep{epoch: 2, waits: true})
	talk("a wait with all forgotten", idle, sessionStep{epoch: 1, forget: []int32{0, 1}, waits: true})
}

func (step sessionStep) request(version int16, id int32) *kmsg.FetchRequest {
	req := fetchRequest("unknown", 0, 0)
	req.Version, req.SessionID, req.SessionEpoch = version, id, step.epoch
	if step.waits {
		req.MaxWaitMillis, req.MinBytes = longWaitMillis, 1
	}
	if !step.unknown {
		req.Topics = nil
	}
	read := kmsg.FetchRequestTopic{Topic: "read"}
	for partition, offset := range step.offsets {
		if offset != unnamed {
			read.Partitions = append(read.Partitions, fetchRequest("read", int32(partition), offset).Topics[0].Partitions...)
		}
	}
	if read.Partitions != nil {
		req.Topics = append(req.Topics, read)
	}
	if step.forget != nil {
		req.ForgottenTopics = []kmsg.FetchRequestForgottenTopic{{Topic: "read", Partitions: step.forget}}
	}
	return req
}

// converse returns the last response. A node that is not sure to lead ends it with that error.
func converse(ctx context.Context, s *harness.Side, version int16, steps []sessionStep) (out diffOutcome, err error) {
	var conn net.Conn
	id, deadline := int32(0), time.Now().Add(recordedWithin)
	for i, step := range steps {
		if conn == nil || step.reconnect {
			if conn, err = (&net.Dialer{Deadline: deadline}).DialContext(ctx, "tcp", s.Addr); err != nil {
				return out, err
			}
			defer conn.Close()
		}
		req := step.request(version, id)
		nameByIDs(s, req)
		sent := time.Now()
		err := conn.SetDeadline(deadline)
		if err == nil {
			_, err = conn.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("e2e")).AppendRequest(nil, req, int32(i)))
		}
		if err != nil {
			return out, err
		}
		frame, err := harness.ReadResponse(conn)
		if err != nil {
			return out, err
		}
		resp, err := harness.DecodeResponse(req, frame[4:])
		if err != nil {
			return out, err
		}
		nameAgain(s, req, resp)
		out = answered(req, resp, sent)
		last := resp.(*kmsg.FetchResponse)
		if i == 0 {
			id = last.SessionID
		}
		for _, t := range last.Topics {
			for _, p := range t.Partitions {
				if p.ErrorCode == kerr.NotLeaderForPartition.Code {
					return out, kerr.NotLeaderForPartition
				}
			}
		}
	}
	return out, nil
}
