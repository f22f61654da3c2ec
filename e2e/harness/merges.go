//go:build e2e

package harness

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/http"
	"regexp"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Merges is what one process has counted of merged batches. A node that starts again begins at
// zero, and counts what it replays once more.
type Merges struct{ Batches, Parts, Repeats int64 }

var mergeCounter = regexp.MustCompile(`^lockstep_raft_merged_(batches|parts|repeats)_total\{group="(\d+)"\} (\S+)$`)

// MergesByGroup reads a node's counters. Any goroutine may call it.
func (n *Node) MergesByGroup(ctx context.Context) (map[int]Merges, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, n.AdminURL()+"/metrics", nil)
	if err != nil {
		return nil, err
	}
	resp, err := n.AdminClient().Do(req)
	if err != nil {
		return nil, fmt.Errorf("ask node %d for its metrics: %w", n.ID, err)
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("ask node %d for its metrics: %s", n.ID, resp.Status)
	}
	all, lines := map[int]Merges{}, bufio.NewScanner(resp.Body)
	for lines.Scan() {
		found := mergeCounter.FindStringSubmatch(lines.Text())
		if found == nil {
			continue
		}
		group, errGroup := strconv.Atoi(found[2])
		value, errValue := strconv.ParseFloat(found[3], 64)
		if err := errors.Join(errGroup, errValue); err != nil {
			return nil, fmt.Errorf("metrics of node %d: %q: %w", n.ID, lines.Text(), err)
		}
		m := all[group]
		*map[string]*int64{"batches": &m.Batches, "parts": &m.Parts, "repeats": &m.Repeats}[found[1]] = int64(value)
		all[group] = m
	}
	return all, lines.Err()
}

// Merges returns the sum over a node's Raft groups.
func (n *Node) Merges(ctx context.Context) (sum Merges, err error) {
	all, err := n.MergesByGroup(ctx)
	for _, m := range all {
		sum = Merges{sum.Batches + m.Batches, sum.Parts + m.Parts, sum.Repeats + m.Repeats}
	}
	return sum, err
}

// ProducerID asks a node for a new producer id. Its epoch is 0.
func ProducerID(ctx context.Context, addr string) (int64, error) {
	resp, err := RawCall[*kmsg.InitProducerIDResponse](ctx, addr, kmsg.NewPtrInitProducerIDRequest())
	if err != nil {
		return 0, err
	}
	return resp.ProducerID, kerr.ErrorForCode(resp.ErrorCode)
}

// Burst writes a Produce request for each batch, all at once. So the later ones arrive while the
// first is on its way through Raft, and are merged. It returns the responses that came before an error.
func (c *KeptConn) Burst(ctx context.Context, to TopicPartition, timeout time.Duration, batches ...[]byte) (responses []kmsg.ProduceResponseTopicPartition, err error) {
	if c.Conn == nil {
		if c.Conn, err = new(net.Dialer).DialContext(ctx, "tcp", c.Addr); err != nil {
			return nil, err
		}
	}
	deadline, _ := ctx.Deadline()
	if err := c.Conn.SetDeadline(deadline); err != nil {
		return nil, err
	}
	var frames []byte
	var req *kmsg.ProduceRequest
	format := kmsg.NewRequestFormatter(kmsg.FormatterClientID("e2e"))
	for i, batch := range batches {
		req = RawProduceRequest(to.Topic, to.Partition, batch, timeout)
		frames = append(frames, format.AppendRequest(nil, req, int32(i))...)
	}
	if _, err := c.Conn.Write(frames); err != nil {
		return nil, err
	}
	for i := range batches {
		frame, err := ReadResponse(c.Conn)
		if err != nil {
			return responses, err
		}
		resp, err := DecodeResponse(req, frame[4:])
		if err != nil {
			return responses, fmt.Errorf("%w: %w", ErrWrongResponse, err)
		}
		got := resp.(*kmsg.ProduceResponse).Topics
		if int(binary.BigEndian.Uint32(frame)) != i || len(got) != 1 || len(got[0].Partitions) != 1 || got[0].Partitions[0].Partition != to.Partition {
			return responses, fmt.Errorf("%w: number %d has correlation id %x and %+v", ErrWrongResponse, i, frame[:4], got)
		}
		responses = append(responses, got[0].Partitions[0])
	}
	return responses, nil
}

// ErrWrongResponse is an error of Burst that no lost connection explains.
var ErrWrongResponse = errors.New("the answer is not that of the request")
