package upstream

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"testing"
	"time"
)

func TestCancelledConnectIsNoFaultOfTheBroker(t *testing.T) {
	gone := errors.New("the client is gone")
	cancelled, cancel := context.WithCancelCause(t.Context())
	cancel(gone)
	overdue, stop := context.WithTimeout(t.Context(), 0)
	defer stop()

	for step, u := range map[string]*Conn{
		"dial": {Timeout: time.Minute, Dial: func(ctx context.Context, _ string) (net.Conn, error) { return nil, ctx.Err() }},
		"handshake": {Timeout: time.Minute, TLS: &tls.Config{ServerName: "broker"}, Dial: func(context.Context, string) (net.Conn, error) {
			near, _ := net.Pipe()
			return near, nil
		}},
	} {
		if _, err := u.link(cancelled); !errors.Is(err, gone) || IsFault(err) {
			t.Errorf("cancelled %s: %v", step, err)
		}
		if _, err := u.link(overdue); !errors.Is(err, ErrUnreachable) {
			t.Errorf("overdue %s: %v", step, err)
		}
	}
}

// TestLinkIsBusyWhileItPassesOn: a probe then waits for the client that takes the response
// slowly, and not for the broker.
func TestLinkIsBusyWhileItPassesOn(t *testing.T) {
	question, wanted := &Call{Internal: true}, &Call{}
	for _, tc := range []struct {
		name string
		link *link
		want bool
	}{
		{"none", nil, false},
		{"idle", &link{}, false},
		{"questions only", &link{pending: []*Call{question, question}}, false},
		{"a call of the client's", &link{pending: []*Call{question, wanted}}, true},
		{"an answer under way", &link{passing: true}, true},
	} {
		u := &Conn{current: tc.link}
		if got := u.Busy(); got != tc.want {
			t.Errorf("%s: %v", tc.name, got)
		}
	}
}
