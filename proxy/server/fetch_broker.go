package server

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/upstream"
)

const (
	// pollMargin covers the time that a Fetch takes to reach the broker.
	pollMargin = 50 * time.Millisecond
	// maxEmptyPause trades the delay of a new record against the polls of an idle consumer.
	maxEmptyPause = 100 * time.Millisecond
)

// askBroker has the broker serve the partitions that are left to it. It runs on the connection's reader, or after a wait in memory.
func (f *fetchState) askBroker() error {
	awaitBroker(f.r, f.maxWait(), f.parts)
	if !f.parts.any((*fetchPart).served) {
		f.reply(f.addOthers(kmsg.NewPtrFetchResponse()))
		return nil
	}

	f.partial = f.named.unknown != nil || f.parts.any((*fetchPart).unserved)
	if f.partial || f.parts.any((*fetchPart).isMoved) {
		if responseIsDue(f.named, f.parts) {
			f.req.MaxWaitMs = 0
		}
		if err := leaveOutUnserved(f.r, f.version, f.req.MaxWaitMs, f.parts); err != nil {
			return err
		}
	}
	f.forward()
	return nil
}

// awaitBroker waits until the broker has the acknowledged records of the partitions that this node leads, and fails those for which
// it has not. wait is how long the request will then wait at the broker.
func awaitBroker(r *request, wait time.Duration, parts fetchParts) {
	var led []*fetchPart
	var keys []proxy.TopicPartition
	for i := range parts {
		p := &parts[i]
		if p.served() && !p.followed {
			led = append(led, p)
			keys = append(keys, p.topic.At(p.partition))
		}
	}

	ctx, cancel := context.WithTimeout(r.Context, endOffsetTimeout)
	defer cancel()
	for _, i := range r.Cluster.AwaitBroker(ctx, keys, wait+pollMargin) {
		led[i].code = kerr.NotLeaderForPartition.Code
	}
}

// leaveOutUnserved reduces the request to the partitions that the broker serves, each at its fetchPart.offset.
func leaveOutUnserved(r *request, version int16, maxWaitMs int32, parts fetchParts) error {
	decoded, err := kafkawire.ParseRequest(kafkawire.RequestHeader{Key: r.Key, Version: version}, r.Body)
	if err != nil {
		return &client.Violation{Reason: "request is malformed", Err: err}
	}

	req := decoded.(*kmsg.FetchRequest)
	i := 0
	topics := req.Topics[:0]
	for _, t := range req.Topics {
		served := t.Partitions[:0]
		for _, p := range t.Partitions {
			if parts[i].served() {
				p.FetchOffset = parts[i].offset
				served = append(served, p)
			}
			i++
		}
		if len(served) > 0 {
			t.Partitions = served
			topics = append(topics, t)
		}
	}

	req.Topics = topics
	req.ForgottenTopics = nil
	req.MaxWaitMillis = maxWaitMs
	return r.replace(req)
}

// forward passes the request to the broker. The goroutine that reads from the broker handles the response.
func (f *fetchState) forward() {
	wait := f.maxWait()
	waits := wait > 0 && f.req.MinBytes > 0
	if waits && f.r.c.srv.cfg.BrokerDefects().WaitsPerPartition {
		kafkawire.SetFetchMaxWait(f.r.Body, 0)
		f.emptyPause = min(wait, maxEmptyPause)
		wait = 0
	}

	c := &upstream.Call{Frame: f.r.frame, Timeout: wait + f.r.BrokerTimeout, Poll: true, LostBy: f.endsPoll, Done: f.respondWhole}
	if f.mayStream() {
		c.Offer = f.respondStream
	}
	f.r.Forward(c)
}
