package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"

	"lockstep/internal/admin"
	"lockstep/internal/ops/display"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/testcert"
)

// Every certificate that a node depends on has a metric, and a line in the status near its end.
func TestEveryCertificateIsWatched(t *testing.T) {
	t.Parallel()
	soon := testcert.Until(time.Now().AddDate(0, 0, 29))
	ca := testcert.NewCA(t, "ca", soon)
	own, issuer := ca.Issue(t, "lockstep-node-1", soon), testcert.NewCA(t, "issuer", soon)
	b, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.TLS(&tls.Config{Certificates: []tls.Certificate{ca.Issue(t, "broker", soon).Certificate}}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	sets := []string{"listeners=SSL://" + loopback(testPorts(t, 1)[0]), "ssl.client_auth=required", "broker.bootstrap_server=" + b.ListenAddrs()[0], "broker.security_protocol=SSL",
		"broker.client_certificates.server=" + b.ListenAddrs()[0], "broker.client_certificates.ca_cert_file=" + issuer.CertFile, "broker.client_certificates.ca_key_file=" + issuer.KeyFile}
	watched := []string{"broker.bootstrap_server", "broker.client_certificates"}
	for _, section := range []string{"ssl", "raft.tls", "admin.tls", "broker.ssl"} {
		sets = append(sets, section+".cert_file="+own.CertFile, section+".key_file="+own.KeyFile, section+".ca_file="+ca.CertFile)
		watched = append(watched, section, section+".ca_file")
	}
	cfg := loneConfig(t, sets...)
	n, _ := runNode(t, cfg)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	st := n.Status()
	for ; !st.Healthy || strings.Count(strings.Join(st.Warnings(), "\n"), " expires on ") < len(watched); st = n.Status() {
		if !watch.Pause(ctx, 50*time.Millisecond) {
			t.Fatalf("problems %q, warnings %q", st.Problems(), st.Warnings())
		}
	}
	var printed bytes.Buffer
	if err := display.Status(&printed, &st); err != nil {
		t.Fatal(err)
	}
	client := admin.NewClient(&tls.Config{RootCAs: ca.Pool()})
	defer client.Close()
	metrics, err := client.Raw(ctx, cfg.Admin.Listen, "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range watched {
		if !strings.Contains(printed.String(), " of "+name+" expires on ") {
			t.Errorf("status does not name %s:\n%s", name, &printed)
		}
		if !bytes.Contains(metrics, fmt.Appendf(nil, "lockstep_certificate_expiry_timestamp_seconds{certificate=%q} ", name)) {
			t.Errorf("%s has no metric", name)
		}
	}
}
