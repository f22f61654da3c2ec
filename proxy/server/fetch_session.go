package server

import (
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
	"lockstep/proxy/fetchsession"
)

// fetches is a connection's state across its Fetch requests.
type fetches struct {
	client    fetchsession.Client
	read      uint64      // requests read; owned by the reader
	written   watch.Index // responses written; raised by the writer
	loginKept time.Time   // see keepLoginEvery; owned by the reader
	poll      *memoryPoll // nil if no Fetch has waited in memory since the last request; owned by the reader
	validates bool        // the client has sent OffsetForLeaderEpoch since its last Fetch; owned by the reader
	// noStreamUntil is the Unix time in nanoseconds before which no response is streamed; see visitStreamed.
	noStreamUntil atomic.Int64
}

// fetchForm is how the client's Fetch differs from the one that the broker gets.
type fetchForm struct {
	version int16                  // in which the broker is asked
	session *fetchsession.Exchange // nil without one
	named   namedTopics
	rack    string // the client's, if the request was translated: the broker's version may lack it
}

// rewriteFetch opens, continues or closes the connection's fetch session, as the request says. Afterwards the request is
// a full Fetch in the broker's version, unless rewriteFetch has responded with an error.
func rewriteFetch(r *request) (form fetchForm, responded bool, err error) {
	form.version = r.BrokerVersion(r.Key, min(r.Version, kafkawire.LastFetchByName))
	all := &r.c.clientState.fetches
	earlier := all.read
	all.read++

	id, epoch := kafkawire.FetchSessionOf(r.Version, r.Body)
	inSession := id != 0 || epoch != -1
	newer := r.Version > form.version
	if !inSession && !newer {
		return form, false, nil
	}
	incremental := fetchsession.Incremental(epoch)
	if incremental {
		// An incremental response depends on the previous one. Waiting also keeps a client that pipelines small incremental
		// requests from making the node hold many expanded ones.
		if _, err := all.written.Wait(r.Context, earlier); err != nil {
			return form, false, err
		}
	}

	req, err := r.Parse[*kmsg.FetchRequest]()
	if err != nil {
		return form, false, err
	}
	if inSession {
		var code int16
		form.session, code = r.c.srv.slots.fetchSessions.Begin(&all.client, req)
		if code != 0 {
			r.Reply(&kmsg.FetchResponse{ErrorCode: code})
			return form, true, nil
		}
	}
	if newer {
		form.named = translateFetch(r, req, form.version)
		form.rack = req.Rack
	}
	if newer || incremental {
		return form, false, r.replace(req)
	}
	return form, false, nil
}

// replace substitutes req for the client's request.
func (r *request) replace(req kmsg.Request) (err error) {
	r.frame = kafkawire.AppendRequest(nil, r.RequestHeader, req)[4:]
	_, r.Body, err = kafkawire.ParseRequestHeader(r.frame)
	return err
}

var (
	descFetchSessions       = prometheus.NewDesc("lockstep_fetch_sessions", "Fetch sessions of consumers.", nil, nil)
	descFetchSessionBytes   = prometheus.NewDesc("lockstep_fetch_session_bytes", "Estimated memory of the fetch sessions.", nil, nil)
	descFetchSessionsDenied = prometheus.NewDesc("lockstep_fetch_sessions_denied_total",
		"Fetch requests that could not open or enlarge a session. If it keeps rising, raise limits.memory_budget.", nil, nil)
)

func (s *Server) collectFetchSessions(ch chan<- prometheus.Metric) {
	u := s.slots.fetchSessions.Usage()
	ch <- prometheus.MustNewConstMetric(descFetchSessions, prometheus.GaugeValue, float64(u.Sessions))
	ch <- prometheus.MustNewConstMetric(descFetchSessionBytes, prometheus.GaugeValue, float64(u.Bytes))
	ch <- prometheus.MustNewConstMetric(descFetchSessionsDenied, prometheus.CounterValue, float64(u.Denied))
}
