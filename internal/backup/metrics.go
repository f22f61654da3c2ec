package backup

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

var (
	ageDesc      = prometheus.NewDesc("lockstep_backup_age_seconds", "Age of the last complete point; without one, the time since this node started.", nil, nil)
	uploadedDesc = prometheus.NewDesc("lockstep_backup_uploaded_bytes_total", "Bytes that this node has written to the store.", nil, nil)
	unstoredDesc = prometheus.NewDesc("lockstep_backup_unstored_offsets_total", "Offsets that were deleted before this node could store them.", nil, nil)

	started = time.Now()
)

// Describe implements prometheus.Collector.
func (u *Uploader) Describe(out chan<- *prometheus.Desc) {
	out <- ageDesc
	out <- uploadedDesc
	out <- unstoredDesc
}

// Collect implements prometheus.Collector.
func (u *Uploader) Collect(out chan<- prometheus.Metric) {
	if u.cfg.Interval == 0 {
		return
	}
	r, age := u.Report(), time.Since(started)
	if now, _ := u.cluster.Now(); r.CompleteMs != 0 {
		age = max(0, now.Sub(time.UnixMilli(r.CompleteMs)))
	}
	out <- prometheus.MustNewConstMetric(ageDesc, prometheus.GaugeValue, age.Seconds())
	out <- prometheus.MustNewConstMetric(uploadedDesc, prometheus.CounterValue, float64(u.uploaded.Load()))
	out <- prometheus.MustNewConstMetric(unstoredDesc, prometheus.CounterValue, float64(r.Unstored))
}
