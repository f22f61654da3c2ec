// Package certwatch tells the operator before a certificate expires: in the log, in the status and
// by a metric. Open connections outlive their certificates, so nothing else shows it until a restart.
package certwatch

import (
	"context"
	"crypto/x509"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
)

const (
	// Notice is how long before its expiry a certificate is reported.
	Notice = 30 * 24 * time.Hour

	lookEvery = 10 * time.Second
	logEvery  = 24 * time.Hour
)

// The steps that renew the certificates and the CA of the nodes, whoever has made them.
const (
	RenewStep = "run lockstep init renew where you keep ca.key, and then lockstep init install --certificates on each machine; " +
		"with the chart's certificate, raise tls.generation; with a CA of your own, replace the certificate and its key"
	NewCAStep = `roll out a new CA, as "A new CA" in docs/operating/certificates.md says`
)

var endDesc = prometheus.NewDesc("lockstep_certificate_expiry_timestamp_seconds",
	"When a certificate in use expires, in seconds since 1970. The label names its setting.", []string{"certificate"}, nil)

// Source is one use of a certificate.
type Source struct {
	Name string // such as the setting that names its file
	Next string // how it is renewed
	// InUse returns the certificate, nil if there is none now.
	InUse func(now time.Time) *x509.Certificate
}

// Watch periodically checks the expiry of a node's certificates.
type Watch struct {
	log     hclog.Logger
	sources []Source
	checks  []func(now time.Time) []finding.Finding
	logged  map[string]time.Time // by a finding's text; only Check uses it

	seen watch.Value[checkResult]
}

// checkResult is immutable.
type checkResult struct {
	ends     map[string]time.Time // by Source.Name
	findings []finding.Finding
}

// New returns a Watch without sources.
func New(log hclog.Logger) *Watch { return &Watch{log: log} }

// Add is called before Check.
func (w *Watch) Add(s Source) { w.sources = append(w.sources, s) }

// AddCheck adds findings about another file that expires. It is called before Check.
func (w *Watch) AddCheck(check func(now time.Time) []finding.Finding) {
	w.checks = append(w.checks, check)
}

// Run checks regularly until ctx ends. It begins with a pause, so call Check before it.
func (w *Watch) Run(ctx context.Context) {
	for watch.Pause(ctx, lookEvery) {
		w.Check(time.Now())
	}
}

// Check updates the findings and the metric. It must not be called while Run is running.
func (w *Watch) Check(now time.Time) {
	s := checkResult{ends: make(map[string]time.Time)}
	logged := make(map[string]time.Time)
	for _, source := range w.sources {
		cert := source.InUse(now)
		if cert == nil {
			continue
		}
		s.ends[source.Name] = cert.NotAfter
		if cert.NotAfter.Sub(now) > Notice {
			continue
		}
		kind := finding.CertificateExpires
		level := hclog.Warn
		event := "a certificate expires soon"
		verb := "expires"
		if now.After(cert.NotAfter) {
			kind = finding.CertificateExpired
			level = hclog.Error
			event = "a certificate has expired; new connections fail"
			verb = "expired"
		}
		end := cert.NotAfter.UTC().Format(time.DateTime) + " UTC"
		found := finding.New(kind, "the certificate %.100q of %s %s on %s", cert.Subject, source.Name, verb, end).WithNext("%s", source.Next)
		s.findings = append(s.findings, found)

		text := found.What
		logged[text] = w.logged[text]
		if now.Sub(logged[text]) >= logEvery {
			logged[text] = now
			w.log.Log(level, event, "of", source.Name, "subject", cert.Subject.String(), "end", end, "next", source.Next)
		}
	}
	for _, check := range w.checks {
		s.findings = append(s.findings, check(now)...)
	}
	w.logged = logged
	w.seen.Set(s)
}

// Findings names the certificates that have expired, and those that will within Notice.
func (w *Watch) Findings() []finding.Finding { return w.seen.Get().findings }

// Describe implements prometheus.Collector.
func (w *Watch) Describe(ch chan<- *prometheus.Desc) { ch <- endDesc }

// Collect implements prometheus.Collector.
func (w *Watch) Collect(ch chan<- prometheus.Metric) {
	for name, end := range w.seen.Get().ends {
		ch <- prometheus.MustNewConstMetric(endDesc, prometheus.GaugeValue, float64(end.Unix()), name)
	}
}
