package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"runtime/pprof"
	"runtime/trace"
	"strconv"
	"time"
)

// longestProfile bounds how long one request can run the CPU profiler or the execution tracer.
const longestProfile = time.Minute

// largestTrace bounds the memory of an execution trace, which grows with the load.
const largestTrace = 64 << 20

var errProfiling = errors.New("another profile or trace is being taken: ask again when it has ended")

// profile writes a CPU profile of the next seconds, for go tool pprof.
func (s *Server) profile(w http.ResponseWriter, r *http.Request) {
	record(w, r, pprof.StartCPUProfile, pprof.StopCPUProfile)
}

// trace writes an execution trace of the next seconds, for go tool trace.
func (s *Server) trace(w http.ResponseWriter, r *http.Request) { record(w, r, trace.Start, trace.Stop) }

// recording is buffered, so that a stalled client cannot keep the profiler running. It calls full at largestTrace.
type recording struct {
	bytes []byte
	full  func()
}

func (r *recording) Write(p []byte) (int, error) {
	r.bytes = append(r.bytes, p...)
	if len(r.bytes) >= largestTrace {
		r.full()
	}
	return len(p), nil
}

func record(w http.ResponseWriter, r *http.Request, start func(io.Writer) error, stop func()) {
	seconds, err := strconv.ParseFloat(cmp.Or(r.URL.Query().Get("seconds"), "10"), 64)
	if valid := err == nil && seconds > 0 && seconds <= longestProfile.Seconds(); !valid {
		writeError(w, http.StatusBadRequest, fmt.Errorf("seconds must be a number above 0 and at most %g", longestProfile.Seconds()))
		return
	}

	ctx, cancel := context.WithTimeout(r.Context(), time.Duration(seconds*float64(time.Second)))
	defer cancel()
	recorded := &recording{full: cancel}
	if start(recorded) != nil {
		writeError(w, http.StatusConflict, errProfiling)
		return
	}
	<-ctx.Done()
	stop()

	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(logReadTimeout)) // fails only in tests
	w.Header().Set("Content-Type", "application/octet-stream")
	_, _ = w.Write(recorded.bytes) // fails if the client is gone
}
