package embedded

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

// front is a proxy in front of kfake that implements Lockstep's transactions. kfake accepts only transactions of its own
// coordinator, does not check markers' epochs, and loses open transactions at a restart.
//
// kfake gets their batches and markers disguised as plain batches (disguise.go), and the front rebuilds its state from the logs
// at each start. Other transactions are left to kfake.
type front struct {
	ln      net.Listener
	log     hclog.Logger
	inner   *pipeListener
	cluster *kfake.Cluster
	ctx     context.Context // ended by close
	cancel  context.CancelFunc
	wg      sync.WaitGroup
	markers watch.Index // counts WriteTxnMarkers requests, to wake fetches

	// mu is held from the check of a batch until it is recorded. So whoever locks it after a response from kfake
	// knows every batch in that response.
	mu     sync.Mutex
	topics map[string]*topic // those with transactions
}

func newFront(ln net.Listener, log hclog.Logger) *front {
	f := &front{ln: ln, log: log, topics: make(map[string]*topic)}
	f.inner = &pipeListener{addr: ln.Addr(), conns: make(chan net.Conn), closed: make(chan struct{})}
	f.ctx, f.cancel = context.WithCancel(context.Background())
	return f
}

// open reads the logs, and then accepts clients.
func (f *front) open(cluster *kfake.Cluster) error {
	f.cluster = cluster
	if err := f.readLogs(); err != nil {
		return err
	}
	f.wg.Go(func() {
		for {
			client, err := f.ln.Accept()
			if err != nil {
				return
			}
			f.wg.Go(func() { f.serve(client) })
		}
	})
	return nil
}

// close returns when no goroutine uses kfake any more.
func (f *front) close() {
	_ = f.ln.Close()
	f.cancel()
	f.wg.Wait()
}

// serve handles a client's requests one after the other, as Kafka does. If the client goes away, the request in
// flight is still executed, but nobody waits for the response.
func (f *front) serve(client net.Conn) {
	ctx, cancel := context.WithCancel(f.ctx)
	defer cancel()
	kfakeConn := f.inner.dial(client.RemoteAddr())
	defer kfakeConn.Close()
	context.AfterFunc(ctx, func() {
		_ = client.Close()
		_ = kfakeConn.SetReadDeadline(time.Unix(1, 0))
	})
	defer context.AfterFunc(f.ctx, func() { _ = kfakeConn.Close() })()
	frames := make(chan []byte)
	f.wg.Go(func() {
		defer cancel()
		defer close(frames)
		for {
			frame, err := readRequest(client)
			if errors.Is(err, errBadFrame) {
				f.log.Warn("refused a frame", "remote", client.RemoteAddr().String(), "error", err)
			}
			if err != nil {
				return
			}
			select {
			case frames <- frame:
			case <-ctx.Done():
				return
			}
		}
	})
	for frame := range frames {
		reply, err := f.reply(ctx, kfakeConn, frame)
		if err == nil && reply != nil {
			_, err = client.Write(reply)
		}
		if err != nil {
			return
		}
	}
}

// reply returns the response to a frame, nil if it gets none.
func (f *front) reply(ctx context.Context, kfakeConn net.Conn, frame []byte) ([]byte, error) {
	h, req := decodeIntercepted(frame)
	var resp kmsg.Response
	var err error
	switch req := req.(type) {
	case *kmsg.ProduceRequest:
		if req.Acks == 0 {
			_, err = kfakeConn.Write(frame)
			return nil, err
		}
		if req.TransactionID == nil || *req.TransactionID != kafkawire.ApplierTransactionalID {
			return pass(kfakeConn, frame)
		}
		resp, err = f.produce(req)
	case *kmsg.WriteTxnMarkersRequest:
		resp, err = f.writeMarkers(req)
	case *kmsg.FetchRequest:
		resp, err = f.fetch(ctx, kfakeConn, req)
	case *kmsg.ListOffsetsRequest:
		resp, err = f.listOffsets(kfakeConn, req)
	case *kmsg.DescribeProducersRequest:
		resp, err = f.describeProducers(kfakeConn, req)
	case *kmsg.DeleteTopicsRequest:
		resp, err = f.deleteTopics(req)
	case *kmsg.IncrementalAlterConfigsRequest, *kmsg.AlterConfigsRequest:
		resp, err = f.alterConfigs(req)
	case *kmsg.DescribeConfigsRequest:
		resp, err = describeConfigs(kfakeConn, req)
	default:
		return pass(kfakeConn, frame)
	}
	if err != nil {
		return nil, err
	}
	return kafkawire.AppendResponse(nil, h.Key, h.Version, h.CorrelationID, resp), nil
}

// decodeIntercepted decodes a request that may concern transactions. It returns nil for any other, and for a
// malformed one, at which kfake closes the connection.
func decodeIntercepted(frame []byte) (kafkawire.RequestHeader, kmsg.Request) {
	h, body, err := kafkawire.ParseRequestHeader(frame[sizeLen:])
	if err != nil {
		return h, nil
	}
	switch kmsg.Key(h.Key) {
	case kmsg.Produce, kmsg.WriteTxnMarkers, kmsg.Fetch, kmsg.ListOffsets, kmsg.DescribeProducers, kmsg.DeleteTopics,
		kmsg.IncrementalAlterConfigs, kmsg.AlterConfigs, kmsg.DescribeConfigs:
		req := kmsg.RequestForKey(h.Key)
		req.SetVersion(h.Version)
		if req.ReadFrom(body) == nil {
			return h, req
		}
	}
	return h, nil
}

// sizeLen is the length of a frame's size field.
const sizeLen = 4

// readFrame reads one of kfake's frames with its size field.
func readFrame(r io.Reader) ([]byte, error) {
	var size [sizeLen]byte
	if _, err := io.ReadFull(r, size[:]); err != nil {
		return nil, err
	}
	frame := make([]byte, sizeLen+int(binary.BigEndian.Uint32(size[:])))
	_, err := io.ReadFull(r, frame[copy(frame, size[:]):])
	return frame, err
}

// pass sends kfake a frame and returns its response.
func pass(kfakeConn net.Conn, frame []byte) ([]byte, error) {
	if _, err := kfakeConn.Write(frame); err != nil {
		return nil, err
	}
	return readFrame(kfakeConn)
}

// ask sends kfake a request whose version is set.
func ask[R kmsg.Response](kfakeConn net.Conn, req kmsg.Request) (R, error) {
	resp := req.ResponseKind().(R)
	reply, err := pass(kfakeConn, kafkawire.AppendRequest(nil, kafkawire.RequestHeader{}, req))
	if err == nil {
		_, reply, err = kafkawire.ParseResponseHeader(req.Key(), req.GetVersion(), reply[sizeLen:])
	}
	if err == nil {
		err = resp.ReadFrom(reply)
	}
	return resp, err
}

// askOnNewConn is ask on a connection of its own, so that the front learns the outcome whatever the client does.
func askOnNewConn[R kmsg.Response](f *front, req kmsg.Request) (R, error) {
	kfakeConn := f.inner.dial(f.ln.Addr())
	defer kfakeConn.Close()
	defer context.AfterFunc(f.ctx, func() { _ = kfakeConn.Close() })()
	return ask[R](kfakeConn, req)
}

// pipeListener gives kfake connections in memory, and the front's address as its own.
type pipeListener struct {
	addr    net.Addr
	conns   chan net.Conn
	closed  chan struct{}
	closing sync.Once
}

// dial returns a connection to kfake with that remote address.
func (l *pipeListener) dial(from net.Addr) net.Conn {
	ours, theirs := net.Pipe()
	select {
	case l.conns <- pipeFrom{theirs, from}:
	case <-l.closed:
		_ = theirs.Close()
	}
	return ours
}

// Accept implements net.Listener.
func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *pipeListener) Close() error {
	l.closing.Do(func() { close(l.closed) })
	return nil
}

// Addr implements net.Listener.
func (l *pipeListener) Addr() net.Addr { return l.addr }

type pipeFrom struct {
	net.Conn
	from net.Addr
}

// RemoteAddr implements net.Conn.
func (c pipeFrom) RemoteAddr() net.Addr { return c.from }
