//go:build e2e

package compat

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// requestTap stands between clients and a broker, and keeps one request of each
// kind that passes. It offers clients no more than a node would.
type requestTap struct {
	ln     net.Listener
	target string
	served map[int16]harness.VersionRange
	wg     sync.WaitGroup

	mu    sync.Mutex
	offer map[int16]harness.VersionRange // replaced, never changed
	conns map[net.Conn]bool
	seen  harness.RequestFile
}

func startRequestTap(t *testing.T, at, target string, served map[int16]harness.VersionRange) *requestTap {
	t.Helper()
	ln, err := net.Listen("tcp", at)
	if err != nil {
		t.Fatal(err)
	}
	tap := &requestTap{ln: ln, target: target, served: served, offer: served, conns: map[net.Conn]bool{}, seen: harness.RequestFile{}}
	tap.wg.Go(tap.accept)
	t.Cleanup(func() {
		_ = ln.Close() // nothing more is to come of it
		tap.mu.Lock()
		for c := range tap.conns {
			_ = c.Close() // its owner may have closed it
		}
		tap.mu.Unlock()
		tap.wg.Wait()
	})
	return tap
}

func (tap *requestTap) accept() {
	for {
		client, err := tap.ln.Accept()
		if err != nil {
			return // closed
		}
		server, err := net.Dial("tcp", tap.target)
		if err != nil {
			_ = client.Close() // which tells the client
			continue
		}
		tap.mu.Lock()
		tap.conns[client], tap.conns[server] = true, true
		tap.mu.Unlock()
		var offers sync.Map // versions of ApiVersions requests under way, by correlation id
		tap.pass(client, server, func(frame []byte) []byte { return tap.keep(frame, &offers) })
		tap.pass(server, client, func(frame []byte) []byte { return tap.narrow(frame, &offers) })
	}
}

// pass gives frames on until one end hangs up, which the other is then told.
func (tap *requestTap) pass(from, to net.Conn, look func([]byte) []byte) {
	tap.wg.Go(func() {
		in := bufio.NewReader(from)
		for {
			frame, err := harness.ReadResponse(in)
			if err != nil {
				break
			}
			frame = look(frame)
			if _, err := to.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(frame))), frame...)); err != nil {
				break
			}
		}
		_, _ = from.Close(), to.Close()
		tap.mu.Lock()
		defer tap.mu.Unlock()
		delete(tap.conns, from)
	})
}

// longestKept bounds what is kept: what is longer is so by its records.
const longestKept = 1500

// keep keeps the longest request of its kind, which has the most in it, and
// before all others those of the group that can be played again.
func (tap *requestTap) keep(frame []byte, offers *sync.Map) []byte {
	if len(frame) < 8 {
		return frame
	}
	kind := harness.APIVersion{Key: int16(binary.BigEndian.Uint16(frame)), Version: int16(binary.BigEndian.Uint16(frame[2:]))}
	if kind.Key == int16(kmsg.ApiVersions) {
		offers.Store(binary.BigEndian.Uint32(frame[4:]), kind.Version)
	}
	tap.mu.Lock()
	defer tap.mu.Unlock()
	if len(frame) <= longestKept && worth(frame) > worth(tap.seen[kind]) {
		tap.seen[kind] = frame
	}
	return frame
}

func worth(frame []byte) int {
	return len(frame) + longestKept*bytes.Count(frame, []byte(harness.RecordedGroup))
}

// narrow takes out of a response to ApiVersions what a node does not offer.
func (tap *requestTap) narrow(frame []byte, offers *sync.Map) []byte {
	version, ok := offers.LoadAndDelete(binary.BigEndian.Uint32(frame))
	if !ok {
		return frame
	}
	resp, err := harness.DecodeResponse(harness.APIVersionsRequest(version.(int16)), frame[4:])
	if err != nil {
		return frame // the client will say what is wrong with it
	}
	theirs := resp.(*kmsg.ApiVersionsResponse)
	tap.mu.Lock()
	offer := tap.offer
	tap.mu.Unlock()
	ours := *theirs
	ours.ApiKeys, ours.SupportedFeatures, ours.FinalizedFeatures = nil, nil, nil
	for _, api := range theirs.ApiKeys {
		if r, ok := offer[api.ApiKey]; ok {
			api.MaxVersion = min(api.MaxVersion, r.Max)
			ours.ApiKeys = append(ours.ApiKeys, api)
		}
	}
	return ours.AppendTo(frame[:4:4])
}

// offerAll offers clients what a node does.
func (tap *requestTap) offerAll() {
	tap.mu.Lock()
	defer tap.mu.Unlock()
	tap.offer = tap.served
}

// offerBelow offers of each API what is older than all requests of it.
func (tap *requestTap) offerBelow(seen harness.RequestFile) {
	offer := maps.Clone(tap.served)
	for kind := range seen {
		if r, ok := offer[kind.Key]; ok && kind.Version <= r.Max {
			r.Max = max(r.Min, kind.Version-1)
			offer[kind.Key] = r
		}
	}
	tap.mu.Lock()
	defer tap.mu.Unlock()
	tap.offer = offer
}

// heard returns when a request of an API was kept.
func (tap *requestTap) heard(ctx context.Context, api kmsg.Key) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return harness.WaitUntil(ctx, 50*time.Millisecond, func(context.Context) error {
		tap.mu.Lock()
		defer tap.mu.Unlock()
		for kind := range tap.seen {
			if kind.Key == int16(api) {
				return nil
			}
		}
		return fmt.Errorf("no %s was sent", api.Name())
	})
}

// take returns what was kept since the last time.
func (tap *requestTap) take() harness.RequestFile {
	tap.mu.Lock()
	defer tap.mu.Unlock()
	seen := tap.seen
	tap.seen = harness.RequestFile{}
	return seen
}
