package proposer

import (
	"fmt"
	"net/http"
	"os"
	"runtime"
	"runtime/metrics"
	"runtime/pprof"
	"sync/atomic"
	"time"
)

// skippingWeeks makes each entry advance the replicated clock by a week.
var skippingWeeks atomic.Bool

func (pr *Proposer) advanceClock(now time.Time) time.Duration {
	elapsed := pr.advanceRealClock(now)
	if elapsed > 0 && skippingWeeks.Load() {
		return 7 * 24 * time.Hour
	}
	return elapsed * FACTOR
}

func init() {
	addr := os.Getenv("AGED_PROBE")
	if addr == "" {
		return
	}

	routes := http.NewServeMux()
	routes.HandleFunc("/skip-weeks/{on}", func(_ http.ResponseWriter, r *http.Request) {
		skippingWeeks.Store(r.PathValue("on") == "true")
	})
	routes.HandleFunc("/live-heap", func(w http.ResponseWriter, _ *http.Request) {
		runtime.GC()
		runtime.GC() // a sync.Pool survives one collection

		live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
		metrics.Read(live)
		fmt.Fprint(w, live[0].Value.Uint64())
	})
	routes.HandleFunc("/profile/{name}", func(w http.ResponseWriter, r *http.Request) {
		_ = pprof.Lookup(r.PathValue("name")).WriteTo(w, 0) // fails if the client is gone
	})

	go func() { panic(http.ListenAndServe(addr, routes)) }()
}
