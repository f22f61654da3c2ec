package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestShareSessionsStayWithinTheirMemory(t *testing.T) {
	f := newFixture(t, func(c *Config) {
		noAuthorizer(c)
		c.Limits.FetchSessionBytes = 1 << 20
	})
	f.createTopic("jobs", 1, nil)
	ask := func(c *rawClient, member int, epoch, partitions int32) int16 {
		req := shareFetchOf(epoch, 0)
		req.MemberID = new(fmt.Sprint(member))
		for n := range partitions {
			req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ShareFetchRequestTopicPartition{Partition: n})
		}
		return do[*kmsg.ShareFetchResponse](c, 2, req).ErrorCode
	}
	c, full := f.dial(), kerr.ShareSessionLimitReached.Code
	got := []int16{ask(c, 1, 0, 1000), ask(c, 2, 0, 1000), ask(c, 3, 0, 1000), ask(c, 3, 0, 1), ask(c, 3, 1, 1000), ask(c, 3, 2, 1), ask(c, 1, -1, 0), ask(c, 3, 0, 1000)}
	if want := []int16{0, 0, full, 0, full, kerr.ShareSessionNotFound.Code, 0, 0}; fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("codes %v, want %v", got, want)
	}
	f.wantLimit("share consumers are refused")
	other := f.dial()
	if err := c.nc.Close(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the memory of a closed connection", func() bool { return ask(other, 1, 0, 1000) == 0 })
}

// Each response has 8 MiB, and the client reads none.
func TestOneLargeResponseAtATime(t *testing.T) {
	f := newFixtureOn(t, fixedBuffers{}, noAuthorizer)
	req := &kmsg.FindCoordinatorRequest{Version: 4}
	for n := range 256 {
		req.CoordinatorKeys = append(req.CoordinatorKeys, fmt.Sprintf("%032000d", n))
	}
	c, frame, sent := f.dial(), frameOf(req), 0
	for ; sent < 8; sent++ {
		if err := c.nc.SetWriteDeadline(time.Now().Add(500 * time.Millisecond)); err != nil {
			t.Fatal(err)
		}
		if _, err := c.nc.Write(frame); err != nil {
			break
		}
	}
	if sent > 3 {
		t.Errorf("the node has taken %d requests", sent)
	}
}

// fixedBuffers is TCP whose servers have small receive buffers. The kernel would let them grow until they hold several large requests.
type fixedBuffers struct{ tcp }

func (fixedBuffers) Listen(ctx context.Context, addr string) (net.Listener, error) {
	config := net.ListenConfig{Control: func(_, _ string, socket syscall.RawConn) error {
		var refused error
		err := socket.Control(func(fd uintptr) {
			refused = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 128<<10)
		})
		return errors.Join(err, refused)
	}}
	return config.Listen(ctx, "tcp", addr)
}
