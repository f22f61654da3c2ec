package backup

import (
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// scrape returns the uploader's metrics by their names without lockstep_backup_.
func scrape(u *Uploader) map[string]float64 {
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(u)

	values := make(map[string]float64)
	for _, family := range must(registry.Gather()) {
		m := family.GetMetric()[0]
		values[strings.TrimPrefix(family.GetName(), "lockstep_backup_")] = m.GetGauge().GetValue() + m.GetCounter().GetValue()
	}
	return values
}

func TestMetricsOfTheVerification(t *testing.T) {
	w := newWorld(t, 1)
	m, a := newMemoryStore()
	w.simulate(func(t *testing.T) {
		u := threePoints(w, a)
		u.cfg.Keep = 100 * time.Hour
		w.catchUp(u)
		sound := scrape(u)
		if sound["read_back_bytes_total"] == 0 || sound["damaged_generations"] != 0 {
			t.Errorf("after a verification: %v", sound)
		}

		w.advanceTime(time.Hour)
		if got := scrape(u); got["proven_age_seconds"] < sound["proven_age_seconds"]+3599 {
			t.Errorf("an hour after %v: %v", sound, got)
		}

		delete(m.objects, m.names()[0])
		w.catchUp(u)
		if got := scrape(u); got["damaged_generations"] != 1 {
			t.Errorf("after the loss of an object: %v", got)
		}
	})
}
