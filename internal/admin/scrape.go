package admin

import (
	"net/http"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	dto "github.com/prometheus/client_model/go"
)

// shareGroupLabel is the only label whose values are chosen by clients. The metrics that have it are gauges without other labels.
const shareGroupLabel = "share_group"

// serveMetrics needs no login, so that Prometheus need not have a token that can also change the cluster.
func (s *Server) serveMetrics(all prometheus.Gatherer) http.HandlerFunc {
	complete := promhttp.HandlerFor(all, promhttp.HandlerOpts{})
	anonymous := promhttp.HandlerFor(withoutNames(all), promhttp.HandlerOpts{})
	return func(w http.ResponseWriter, r *http.Request) {
		if s.isAuthorized(r) {
			complete.ServeHTTP(w, r)
			return
		}
		anonymous.ServeHTTP(w, r)
	}
}

// withoutNames replaces the series of the share groups by their sum, so that alerts still fire.
func withoutNames(all prometheus.Gatherer) prometheus.GathererFunc {
	return func() ([]*dto.MetricFamily, error) {
		families, err := all.Gather()
		for _, family := range families {
			if !slices.ContainsFunc(family.GetMetric(), namesShareGroup) {
				continue
			}

			var sum float64
			for _, series := range family.GetMetric() {
				sum += series.GetGauge().GetValue()
			}
			family.Metric = []*dto.Metric{{Gauge: &dto.Gauge{Value: &sum}}}
		}
		return families, err
	}
}

func namesShareGroup(series *dto.Metric) bool {
	return slices.ContainsFunc(series.GetLabel(), func(l *dto.LabelPair) bool { return l.GetName() == shareGroupLabel })
}
