//go:build e2e

package compat

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// lateFront stands before every node, and delays commits as a network may. It keeps the first
// EndTxn of each commit and hangs up on the client, which commits on a new connection. When
// the next transaction has written its first record, the kept request goes to the node, on its
// old connection. The client hears of that record only after the node has responded, so it
// is still inside that transaction.
type lateFront struct {
	ctx context.Context
	wg  sync.WaitGroup

	mu    sync.Mutex
	held  map[string]*delayedCommit // by transactional id
	tries map[string][]lateTry
}

type delayedCommit struct {
	conn     *lateConn
	frame    []byte
	repeated bool // the client's repetition has succeeded
}

// lateTry is what became of one delayed commit.
type lateTry struct {
	isSecondProtocol bool

	before string // the transaction's state at its coordinator, just before the delivery
	code   int16
	err    error
}

// lateConn is a client's connection and its continuation to the node.
type lateConn struct {
	client, node net.Conn
	target       string
	asked        sync.Map    // requests under way, by correlation id
	late         chan []byte // the response to the kept request; closed when the node hangs up
}

// keptRequest stands in asked for the request that is delayed.
type keptRequest struct{}

func newLateFront(t *testing.T) *lateFront {
	f := &lateFront{ctx: t.Context(), held: map[string]*delayedCommit{}, tries: map[string][]lateTry{}}
	t.Cleanup(f.wg.Wait) // the context has ended by then
	return f
}

// before returns an address that leads to target.
func (f *lateFront) before(t *testing.T, target string) string {
	t.Helper()
	ln, err := net.Listen("tcp", harness.Loopback(harness.FreePort(t)))
	if err != nil {
		t.Fatal(err)
	}
	context.AfterFunc(f.ctx, func() { ln.Close() })
	f.wg.Go(func() {
		for {
			client, err := ln.Accept()
			if err != nil {
				return // closed
			}
			node, err := net.Dial("tcp", target)
			if err != nil {
				client.Close()
				continue
			}
			c := &lateConn{client: client, node: node, target: target, late: make(chan []byte, 1)}
			context.AfterFunc(f.ctx, func() { node.Close() })
			f.wg.Go(func() { f.requests(c) })
			f.wg.Go(func() { f.responses(c) })
		}
	})
	return ln.Addr().String()
}

func writeFrame(to net.Conn, frame []byte) error {
	_, err := to.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(frame))), frame...))
	return err
}

func (f *lateFront) requests(c *lateConn) {
	defer c.client.Close()
	in := bufio.NewReader(c.client)
	for {
		frame, err := harness.ReadResponse(in)
		if err != nil {
			break
		}
		if req, _, err := harness.DecodeRequest(frame); err == nil {
			correlation := binary.BigEndian.Uint32(frame[4:])
			if f.hold(c, req, frame) {
				c.asked.Store(correlation, keptRequest{})
				return // the node's side stays open
			}
			c.asked.Store(correlation, req)
		}
		if writeFrame(c.node, frame) != nil {
			break
		}
	}
	c.node.Close()
}

// hold keeps a commit, unless it repeats one that is kept.
func (f *lateFront) hold(c *lateConn, req kmsg.Request, frame []byte) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	end, ok := req.(*kmsg.EndTxnRequest)
	if !ok || !end.Commit || f.held[end.TransactionalID] != nil {
		return false
	}
	f.held[end.TransactionalID] = &delayedCommit{conn: c, frame: frame}
	return true
}

func (f *lateFront) responses(c *lateConn) {
	defer c.client.Close()
	defer close(c.late)
	in := bufio.NewReader(c.node)
	for {
		frame, err := harness.ReadResponse(in)
		if err != nil {
			return
		}
		asked, _ := c.asked.LoadAndDelete(binary.BigEndian.Uint32(frame))
		if asked == (keptRequest{}) {
			c.late <- frame
			return
		}
		if id, h := f.due(asked, frame); h != nil {
			try := h.deliver(f.ctx, id)
			f.mu.Lock()
			f.tries[id] = append(f.tries[id], try)
			f.mu.Unlock()
		}
		_ = writeFrame(c.client, frame) // a client that is gone shows in requests
	}
}

// due follows the responses, and returns the kept commit at the first acknowledged record
// after its repetition.
func (f *lateFront) due(asked any, frame []byte) (string, *delayedCommit) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch req := asked.(type) {
	case *kmsg.EndTxnRequest:
		resp, err := harness.DecodeResponse(req, frame[4:])
		if h := f.held[req.TransactionalID]; h != nil && err == nil && resp.(*kmsg.EndTxnResponse).ErrorCode == 0 {
			h.repeated = true
		}
	case *kmsg.ProduceRequest:
		resp, err := harness.DecodeResponse(req, frame[4:])
		if err != nil || req.TransactionID == nil || resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode != 0 {
			break
		}
		if h := f.held[*req.TransactionID]; h != nil && h.repeated {
			delete(f.held, *req.TransactionID)
			return *req.TransactionID, h
		}
	}
	return "", nil
}

func (h *delayedCommit) deliver(ctx context.Context, id string) (try lateTry) {
	defer h.conn.node.Close()
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	describe := kmsg.NewPtrDescribeTransactionsRequest()
	describe.TransactionalIDs = []string{id}
	described, err := harness.RawCall[*kmsg.DescribeTransactionsResponse](ctx, h.conn.target, describe)
	if err != nil {
		return lateTry{err: err}
	}
	for _, s := range described.TransactionStates {
		try.before = s.State
	}
	req, _, err := harness.DecodeRequest(h.frame)
	if try.err = errors.Join(err, writeFrame(h.conn.node, h.frame)); try.err != nil {
		return try
	}
	select {
	case frame, ok := <-h.conn.late:
		if !ok {
			return lateTry{err: errors.New("its connection was closed without a response")}
		}
		var resp kmsg.Response
		if resp, try.err = harness.DecodeResponse(req, frame[4:]); try.err == nil {
			try.code = resp.(*kmsg.EndTxnResponse).ErrorCode
			try.isSecondProtocol = req.GetVersion() >= 5
		}
	case <-ctx.Done():
		try.err = ctx.Err()
	}
	return try
}

func (f *lateFront) triesOf(id string) []lateTry {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.tries[id])
}
