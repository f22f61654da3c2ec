package certwatch

import (
	"crypto/x509"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/internal/sys/finding"
)

func TestFromNoticeToRenewal(t *testing.T) {
	var log strings.Builder
	end := time.Date(2030, 1, 31, 0, 0, 0, 0, time.UTC)
	cert := &x509.Certificate{NotAfter: end}
	w := New(hclog.New(&hclog.LoggerOptions{Output: &log}))
	w.Add(Source{Name: "ssl.cert_file", Next: "replace it", InUse: func(time.Time) *x509.Certificate { return cert }})
	w.Add(Source{Name: "unused", InUse: func(time.Time) *x509.Certificate { return nil }})
	expect := func(at time.Time, problems, warnings, lines int) {
		t.Helper()
		w.Check(at)
		if p, ws := finding.Messages(w.Findings()); len(p) != problems || len(ws) != warnings || strings.Count(log.String(), "\n") != lines {
			t.Fatalf("at %s: problems %q, warnings %q, log:\n%s", at, p, ws, &log)
		}
	}
	expect(end.Add(-Notice-time.Second), 0, 0, 0)
	expect(end.Add(-Notice), 0, 1, 1)
	expect(end.Add(-Notice+time.Hour), 0, 1, 1)
	expect(end.Add(-time.Second), 0, 1, 2)
	expect(end.Add(time.Second), 1, 0, 3)
	cert = &x509.Certificate{NotAfter: end.AddDate(1, 0, 0)}
	expect(end.Add(time.Minute), 0, 0, 3)
}
