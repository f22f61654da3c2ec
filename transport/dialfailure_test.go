package transport

import (
	"fmt"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
)

func TestDialFailureNamesTheStep(t *testing.T) {
	ca := newAuthority(t, "ours")
	other := newAuthority(t, "other")
	admit := GateFunc(func(Hello, bool) error { return nil })

	for want, peer := range map[DialFault]func(*Config){
		"":               ca.withTLS(t, nodeCert("lockstep-node-2"), ca),
		FaultCertificate: other.withTLS(t, nodeCert("lockstep-node-2"), other),
		FaultRefused:     ca.withTLS(t, nodeCert("lockstep-node-3"), ca),
	} {
		a := newNode(t, helloOf(1), admit, ca.withTLS(t, nodeCert("lockstep-node-1"), ca))
		b := newNode(t, helloOf(2), admit, peer)
		introduceAll(a, b)
		serveAll(t, a, b)

		a.noteDial(2, io.EOF)
		first := a.DialFailure(2)
		_, err := a.callConn(testContext(t), 2)

		got := a.DialFailure(2)
		if got.Fault != want || got.Since.Equal(first.Since) != (want != "") {
			t.Errorf("want %q, got %+v after %v", want, got, err)
		}
	}
}

func TestFaultsOfTheNetwork(t *testing.T) {
	for err, want := range map[error]DialFault{
		&net.OpError{Op: "dial", Err: &net.DNSError{IsTimeout: true}}: FaultName,
		&net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}:           FaultNoListener,
		&net.OpError{Op: "dial", Err: syscall.EHOSTUNREACH}:           FaultNoResponse,
		&net.OpError{Op: "read", Err: os.ErrDeadlineExceeded}:         FaultNoResponse,
		&net.OpError{Op: "remote error", Err: io.EOF}:                 FaultCertificate,
		errNotLockstep: FaultOther,
	} {
		if got := faultOf(fmt.Errorf("dial node 2: %w", err)); got != want {
			t.Errorf("%v: %s, want %s", err, got, want)
		}
	}
}
