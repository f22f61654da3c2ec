package slips

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/watch"
)

// brokerFaults concern only Produce, so the broker passes its node's health check, and serves reads at once.
type brokerFaults struct {
	refuses atomic.Bool                // every batch of the plain topic, as a plug-in might
	delay   watch.Value[time.Duration] // of each request; a change ends the delays that have begun
}

func (f *brokerFaults) control(c *kfake.Cluster) {
	c.ControlKey(int16(kmsg.Produce), func(kreq kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		req := kreq.(*kmsg.ProduceRequest)
		if !f.refuses.Load() || !slices.ContainsFunc(req.Topics, func(t kmsg.ProduceRequestTopic) bool { return t.Topic == plain.name }) {
			return nil, nil, false
		}

		resp := req.ResponseKind().(*kmsg.ProduceResponse)
		for _, t := range req.Topics {
			refused := kmsg.ProduceResponseTopic{Topic: t.Topic}
			for _, p := range t.Partitions {
				refused.Partitions = append(refused.Partitions,
					kmsg.ProduceResponseTopicPartition{Partition: p.Partition, ErrorCode: kerr.InvalidRecord.Code, BaseOffset: -1})
			}
			resp.Topics = append(resp.Topics, refused)
		}
		return resp, nil, true
	})
}

// slowListener delays requests before the broker gets them. The broker holds a mutex while it appends, and simulated time does not
// pass while a goroutine waits for one.
type slowListener struct {
	net.Listener
	faults *brokerFaults
}

func (l slowListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &slowConn{Conn: c, faults: l.faults}, nil
}

type slowConn struct {
	net.Conn
	faults  *brokerFaults
	request io.Reader // the unread part of the current one
}

func (c *slowConn) Read(b []byte) (int, error) {
	if c.request != nil {
		if n, _ := c.request.Read(b); n > 0 {
			return n, nil
		}
	}

	const sizeLen, keyLen = 4, 2
	head := make([]byte, sizeLen+keyLen)
	if _, err := io.ReadFull(c.Conn, head); err != nil {
		return 0, err
	}
	if delay, changed := c.faults.delay.Changed(); delay > 0 && kmsg.Key(binary.BigEndian.Uint16(head[sizeLen:])) == kmsg.Produce {
		select {
		case <-time.After(delay):
		case <-changed:
		}
	}
	c.request = io.MultiReader(bytes.NewReader(head), io.LimitReader(c.Conn, int64(binary.BigEndian.Uint32(head))-keyLen))
	return c.request.Read(b)
}
