package tlsfiles

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"time"
)

// alertWait is how long a server gets to refuse a certificate. Kafka delays its refusal by 100 ms.
const alertWait = 2 * time.Second

// Refusal makes a handshake on a connection, and closes it. It returns an error only if one side has refused the other's
// certificate. It sends no request, so the server needs no principal for the certificate.
func Refusal(ctx context.Context, nc net.Conn, config *tls.Config) error {
	defer nc.Close()
	defer context.AfterFunc(ctx, func() { nc.Close() })()

	client := tls.Client(nc, config)
	err := client.HandshakeContext(ctx)
	if err == nil { // with TLS 1.3, the client's handshake ends before the server has seen its certificate
		_ = nc.SetReadDeadline(time.Now().Add(alertWait)) // the read fails too
		_, err = client.Read(make([]byte, 1))
	}

	_, isDistrusted := errors.AsType[*tls.CertificateVerificationError](err)
	if op, is := errors.AsType[*net.OpError](err); isDistrusted || is && op.Op == "remote error" {
		return err
	}
	return nil
}
