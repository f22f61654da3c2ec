package server

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// KafkaJS never connects again after its first request has timed out, which takes 30 s.
func TestClientWaitsForTheOpeningLessThanItsRequestTimeout(t *testing.T) {
	simulate(t, func(t *testing.T, on network) {
		open := make(chan struct{})
		f := newFixtureOn(t, on, func(c *Config) {
			c.Admission.AwaitOpening = func(ctx context.Context) {
				select {
				case <-open:
				case <-ctx.Done():
				}
			}
		})
		first, err := on.Dial(t.Context(), f.srv.Addrs()[0].String())
		if err != nil {
			t.Fatal(err)
		}
		defer first.Close()
		if err := first.SetReadDeadline(time.Now().Add(29 * time.Second)); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadAll(first); err != nil {
			t.Errorf("the connection was not closed: %v", err)
		}

		second := f.dial()
		opened := time.Now().Add(time.Second)
		time.AfterFunc(time.Until(opened), func() { close(open) })
		resp := do[*kmsg.ApiVersionsResponse](second, 0, &kmsg.ApiVersionsRequest{})
		if resp.ErrorCode != 0 || time.Now().Before(opened) {
			t.Errorf("a client that waited got code %d, %s before the opening", resp.ErrorCode, time.Until(opened))
		}
	})
}
