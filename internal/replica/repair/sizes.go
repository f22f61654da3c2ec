package repair

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"time"

	"lockstep/fsm"
)

// The size of a compacted log cannot be estimated from its offsets, so a copy asks a peer's broker. The request is a copyRequest
// with another version. The response has 8 bytes for each partition of the topic.
const (
	sizesVersion = 3

	// sizesValid is how long the copies of a topic share one response.
	sizesValid   = time.Minute
	sizesTimeout = 5 * time.Second
)

// topicSizes are the bytes of a topic's partitions on a peer's broker. They are set when known is closed.
type topicSizes struct {
	asked time.Time
	known chan struct{}
	bytes []int64
}

func (f *Fetcher) serveSizes(ctx context.Context, payload []byte) ([]byte, error) {
	req, err := decodeCopyRequest(append([]byte{copyVersion}, payload[1:]...))
	if err != nil {
		return nil, err
	}

	sizes, err := f.cfg.Sizes(ctx, req.tp.Topic)
	if err != nil {
		return nil, fmt.Errorf("read the sizes of a topic's logs: %w", err)
	}
	return binary.Append(nil, binary.BigEndian, sizes)
}

// peerSizes returns the bytes of each partition of tp's topic, nil if they are unknown.
func (f *Fetcher) peerSizes(ctx context.Context, node int32, tp fsm.TP) []int64 {
	if f.cfg.Sizes == nil {
		return nil
	}

	f.mu.Lock()
	s := f.topics.sizes[tp.Topic]
	asks := s == nil || time.Since(s.asked) > sizesValid
	if asks {
		maps.DeleteFunc(f.topics.sizes, func(_ uint64, old *topicSizes) bool { return time.Since(old.asked) > sizesValid })
		s = &topicSizes{asked: time.Now(), known: make(chan struct{})}
		f.topics.sizes[tp.Topic] = s
	}
	f.mu.Unlock()

	if asks {
		s.bytes = f.askSizes(ctx, node, tp)
		close(s.known)
	}

	select {
	case <-s.known:
		return s.bytes
	case <-ctx.Done():
		return nil
	}
}

func (f *Fetcher) askSizes(ctx context.Context, node int32, tp fsm.TP) (sizes []int64) {
	ctx, cancel := context.WithTimeout(ctx, sizesTimeout)
	defer cancel()

	req := copyRequest{tp: tp, max: 1}.encode()
	req[0] = sizesVersion
	raw, err := f.cfg.Peers.Call(ctx, node, f.cfg.Method, req)
	if err != nil {
		f.log.Debug("a peer does not report the sizes of a topic's logs", "node", node, "topic-id", tp.Topic, "reason", err)
		return nil
	}

	for ; len(raw) >= 8; raw = raw[8:] {
		sizes = append(sizes, max(int64(binary.BigEndian.Uint64(raw)), 0))
	}
	return sizes
}

// learnSize asks a peer for the size of a compacted log, which is needed to estimate the remaining time.
func (r *copyRun) learnSize(ctx context.Context, node int32) {
	tp := r.p.TP()
	if r.size > 0 || !r.p.Gaps().Anywhere {
		return
	}

	if sizes := r.fetcher.peerSizes(ctx, node, tp); int(tp.Partition) < len(sizes) {
		r.fetcher.mu.Lock()
		defer r.fetcher.mu.Unlock()
		r.size = sizes[tp.Partition]
	}
}
