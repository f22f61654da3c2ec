package server

import (
	"maps"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy/adminapi"
	"lockstep/proxy/client"
	"lockstep/proxy/memory"
	"lockstep/proxy/transactionapi"
)

// request is a client's request with its place in the order of responses.
type request struct {
	client.Request
	c     *conn
	frame []byte // the whole request without its length; may be overwritten
	slot  *slot
}

// handler serves one API on the connection's reader goroutine. It finishes the slot, or
// leaves that to another goroutine. An error closes the connection.
type handler func(*request) error

// newHandlers returns the handler of every API that kafkawire.Served lists.
func (s *Server) newHandlers() map[int16]handler {
	all := map[kmsg.Key]client.Handler{
		kmsg.OffsetForLeaderEpoch: client.Handle(s.offsetForLeaderEpoch),
		kmsg.ListOffsets:          client.Handle(s.listOffsets),
		kmsg.ShareAcknowledge:     client.Handle(s.slots.shares.Acknowledge),
	}
	maps.Copy(all, transactionapi.Handlers())
	maps.Copy(all, s.groups.Handlers())
	for key, h := range adminapi.Handlers() {
		all[key] = client.AfterStart(h)
	}
	handlers := map[int16]handler{
		int16(kmsg.ApiVersions):             handle(apiVersions),
		int16(kmsg.DescribeTopicPartitions): handle(describeTopicPartitions),
		int16(kmsg.Fetch):                   handleFetch,
		int16(kmsg.Metadata):                handle(metadata),
		int16(kmsg.Produce):                 handleProduce,
		int16(kmsg.SASLAuthenticate):        handle(saslAuthenticate),
		int16(kmsg.SASLHandshake):           handle(saslHandshake),
		int16(kmsg.ShareFetch): handle(func(r *request, req *kmsg.ShareFetchRequest) (kmsg.Response, error) {
			return s.slots.shares.Fetch(&r.Request, req, r.shareQuota())
		}),
	}
	for key, h := range all {
		handlers[int16(key)] = func(r *request) error { return r.Serve(h) }
	}
	return handlers
}

// handle is client.Handle for handlers that need this package's request.
func handle[T kmsg.Request](serve func(*request, T) (kmsg.Response, error)) handler {
	return func(r *request) error {
		return r.Serve(client.Handle(func(_ *client.Request, req T) (kmsg.Response, error) { return serve(r, req) }))
	}
}

func (c *conn) newRequest(h kafkawire.RequestHeader, api string, frame, body []byte, s *slot) *request {
	r := &request{c: c, frame: frame, slot: s}
	r.Request = client.Request{Conn: &c.Conn, RequestHeader: h, API: api, Body: body, Arrived: c.clientState.lastRead,
		Authorizes: c.srv.cfg.BrokerAuthorizes(), Java: c.clientState.java, MustMove: c.mustMove(), Finish: r.finish,
		SharedItems: c.srv.slots.items}
	return r
}

// finish encodes and sends a response that the node has built.
func (r *request) finish(resp kmsg.Response, mem *memory.Hold) {
	size := 0
	switch m := resp.(type) {
	case *kmsg.MetadataResponse:
		size = metadataSize(m)
	case *kmsg.ProduceResponse:
		size = produceSize(m)
	case *kmsg.FetchResponse:
		size = fetchSize(m)
	}
	frame := kafkawire.AppendResponse(make([]byte, 0, size), r.Key, r.Version, r.CorrelationID, resp)
	if frame == nil { // Kafka closes the connection too
		r.c.log.Error("cannot encode a response; connection closed", "api", kmsg.NameForKey(r.Key), "error", kafkawire.ErrStringTooLong)
		r.slot.finish(kerr.UnknownServerError.Code, nil, mem, kafkawire.ErrStringTooLong)
		return
	}
	r.slot.finish(firstError(resp), frame[4:], mem, nil)
}

// fetchSize estimates a response's length, so that its records are copied once.
func fetchSize(resp *kmsg.FetchResponse) int {
	const (
		perEntry   = 64
		perAborted = 17
	)
	size := perEntry + recordBytes(resp)
	for _, t := range resp.Topics {
		size += perEntry + len(t.Topic)
		for i := range t.Partitions {
			size += perEntry + perAborted*len(t.Partitions[i].AbortedTransactions)
		}
	}
	return size
}

// relay sends the broker's response without decoding it; code is its first error. The buffer is reused once it is
// written.
func (r *request) relay(code int16, resp []byte, mem *memory.Hold) {
	_ = kafkawire.SetCorrelationID(resp, r.CorrelationID) // the response was matched by its id, so it has one
	mem.Recycle(resp)
	r.slot.finish(code, resp, mem, nil)
}
