//go:build e2e

package protocol

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// diffOutcome is what came of a request.
type diffOutcome struct {
	state string // answered, unanswered or closed
	resp  kmsg.Response
	held  bool // see wasHeld
}

const recordedWithin = 20 * time.Second

// sendTo sends the request's bytes on a connection of its own. A request that is
// not to be answered is followed by one that is.
func sendTo(s *harness.Side, ctx context.Context, x *exchange) (diffOutcome, error) {
	if x.talk != nil {
		return x.talk(ctx, s)
	}
	deadline := time.Now().Add(recordedWithin)
	conn, err := (&net.Dialer{Deadline: deadline}).DialContext(ctx, "tcp", s.Addr)
	if err != nil {
		return diffOutcome{}, err
	}
	defer conn.Close()
	if err := conn.SetDeadline(deadline); err != nil {
		return diffOutcome{}, err
	}
	const correlation, probe = 7, 8
	raw, req := x.bytes(s, correlation)
	if x.ackless {
		raw = append(raw, kmsg.NewRequestFormatter(kmsg.FormatterClientID("e2e")).AppendRequest(nil, harness.APIVersionsRequest(0), probe)...)
	}
	sent := time.Now()
	if _, err := conn.Write(raw); err != nil {
		return diffOutcome{}, err
	}
	frame, err := harness.ReadResponse(conn)
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET):
		return diffOutcome{state: "closed", held: wasHeld(req, sent)}, nil
	case err != nil:
		return diffOutcome{}, fmt.Errorf("%s %d: %w", kmsg.NameForKey(x.key), x.version, err)
	}
	if got := binary.BigEndian.Uint32(frame); x.ackless && got == probe {
		return diffOutcome{state: "unanswered", held: wasHeld(req, sent)}, nil
	} else if got != correlation {
		return diffOutcome{}, fmt.Errorf("correlation id %d, want %d", got, correlation)
	}
	resp, err := harness.DecodeResponse(req, frame[4:])
	nameAgain(s, req, resp)
	return answered(req, resp, sent), err
}
