package admin

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"runtime/pprof"
	"strconv"
	"time"
)

// longestProfile bounds how long one request can run the CPU profiler.
const longestProfile = time.Minute

var errProfiling = errors.New("a CPU profile is being taken: ask again when it has ended")

// profile writes a CPU profile of the next seconds, for go tool pprof.
func (s *Server) profile(w http.ResponseWriter, r *http.Request) {
	seconds, err := strconv.ParseFloat(cmp.Or(r.URL.Query().Get("seconds"), "10"), 64)
	if valid := err == nil && seconds > 0 && seconds <= longestProfile.Seconds(); !valid {
		writeError(w, http.StatusBadRequest, fmt.Errorf("seconds must be a number above 0 and at most %g", longestProfile.Seconds()))
		return
	}
	// Buffer the profile, so that a stalled client cannot keep the profiler running.
	var profile bytes.Buffer
	if pprof.StartCPUProfile(&profile) != nil {
		writeError(w, http.StatusConflict, errProfiling)
		return
	}
	over := time.NewTimer(time.Duration(seconds * float64(time.Second)))
	defer over.Stop()
	select {
	case <-over.C:
	case <-r.Context().Done():
	}
	pprof.StopCPUProfile()
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(logReadTimeout)) // fails only in tests
	w.Header().Set("Content-Type", "application/octet-stream")
	_, _ = w.Write(profile.Bytes()) // fails if the client is gone
}
