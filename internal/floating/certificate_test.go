package floating

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"

	"lockstep/internal/testkit/testcert"
)

func TestStandInNeverPresentsAWrongCertificate(t *testing.T) {
	ca := testcert.NewCA(t, "clients")
	cert := ca.Issue(t, "node 2", func(c *x509.Certificate) { c.DNSNames = []string{"kafka-1.example", "kafka-2.example"} })
	secure := &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		return &tls.Config{Certificates: []tls.Certificate{cert.Certificate}, SessionTicketsDisabled: true}, nil
	}}

	synctest.Test(t, func(t *testing.T) {
		guarded := runningSubnet(t).machines[2].keeper.GuardTLS("SSL", secure)
		for _, c := range []struct {
			at     int32
			name   string
			closed bool
		}{
			{1, "kafka-1.example", false},
			{3, "kafka-3.example", true},
			{1, ip(1).String(), true},
			{2, "other.example", false}, // at its own address the client must learn what is wrong
		} {
			client, server := net.Pipe()
			ends := connection{Server: netip.AddrPortFrom(ip(c.at), 9093)}
			go func() { _ = tls.Server(oneClient{Conn: server, ends: ends}, guarded).Handshake() }() // only the client's result is checked

			err := tls.Client(client, &tls.Config{ServerName: c.name, InsecureSkipVerify: true}).Handshake()
			if errors.Is(err, io.EOF) != c.closed || !c.closed && err != nil {
				t.Errorf("%s at the address of node %d: %v", c.name, c.at, err)
			}
			client.Close()
		}
	})
}
