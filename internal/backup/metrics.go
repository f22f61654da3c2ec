package backup

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

var (
	ageDesc = prometheus.NewDesc("lockstep_backup_age_seconds",
		"Age of the last complete restore point, or the time since this node started if there is none.", nil, nil)
	uploadedDesc = prometheus.NewDesc("lockstep_backup_uploaded_bytes_total", "Bytes that this node has written to the store.", nil, nil)
	unstoredDesc = prometheus.NewDesc("lockstep_backup_unstored_offsets_total",
		"Offsets that were deleted before this node could back them up.", nil, nil)
	verifiedDesc = prometheus.NewDesc("lockstep_backup_proven_age_seconds",
		"Time since the newest restore point was read back in full, or since this node started if none was.", nil, nil)
	damagedDesc = prometheus.NewDesc("lockstep_backup_damaged_generations",
		"Generations of the backup in which an object is lost or unreadable.", nil, nil)
	readBackDesc = prometheus.NewDesc("lockstep_backup_read_back_bytes_total", "Bytes that this node has read back from the store.", nil, nil)

	started = time.Now()
)

func (u *Uploader) Describe(out chan<- *prometheus.Desc) {
	out <- ageDesc
	out <- uploadedDesc
	out <- unstoredDesc
	out <- verifiedDesc
	out <- damagedDesc
	out <- readBackDesc
}

func (u *Uploader) Collect(out chan<- prometheus.Metric) {
	if u.cfg.Interval == 0 {
		return
	}
	r := u.Report()
	now, _ := u.cluster.Now()
	age := func(ms int64) float64 {
		if ms == 0 {
			return time.Since(started).Seconds()
		}
		return max(0, now.Sub(time.UnixMilli(ms))).Seconds()
	}
	if r.Point == "" && r.CompleteMs != 0 && r.OldestMs == 0 { // without topics there is nothing to verify
		r.VerifiedMs = r.CompleteMs
	}
	out <- prometheus.MustNewConstMetric(ageDesc, prometheus.GaugeValue, age(r.CompleteMs))
	out <- prometheus.MustNewConstMetric(verifiedDesc, prometheus.GaugeValue, age(r.VerifiedMs))
	out <- prometheus.MustNewConstMetric(damagedDesc, prometheus.GaugeValue, float64(len(r.Damage)))
	out <- prometheus.MustNewConstMetric(readBackDesc, prometheus.CounterValue, float64(u.readBackBytes.Load()))
	out <- prometheus.MustNewConstMetric(uploadedDesc, prometheus.CounterValue, float64(u.uploadedBytes.Load()))
	out <- prometheus.MustNewConstMetric(unstoredDesc, prometheus.CounterValue, float64(r.Unstored))
}
