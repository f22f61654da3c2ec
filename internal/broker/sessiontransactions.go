package broker

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

// role classifies an Append: plain batch, transactional batch or marker.
type role byte

const (
	ordinary role = iota // a plain batch
	transactional
	marker
)

// identity is the producer of a transactional batch or marker, as the broker sees it. It is zero for a plain batch.
type identity struct {
	role role
	Marker
}

func identityOf(a *Append) identity {
	if a.Marker != nil {
		return identity{marker, *a.Marker}
	}
	if head := kafkawire.Batch(a.Head[:]); head.IsTransactional() {
		return identity{transactional, Marker{Producer: head.ProducerID(), ProducerEpoch: head.ProducerEpoch()}}
	}
	return identity{}
}

// share reports whether two identities may be in one request. Kafka fails a whole Produce that has two transactions.
// WriteTxnMarkers may carry several, but Kafka 3.9 never responds if it knows no partition of the last marker. The caller holds
// mu.
func (s *Session) share(a, b identity) bool {
	if a == b {
		return true
	}
	mixed := a.role == ordinary && b.role == transactional || a.role == transactional && b.role == ordinary
	return mixed && !s.apart && s.TakesTransactions()
}

// TakesTransactions reports whether the broker offers WriteTxnMarkers and checks sequence numbers.
func (s *Session) TakesTransactions() bool {
	_, err := s.conn.versions.pick(kmsg.WriteTxnMarkers)
	return err == nil && s.Fences()
}

func (s *Session) markersVersion() int16 {
	version, _ := s.conn.versions.pick(kmsg.WriteTxnMarkers) // without one, markers are declined
	return version
}

// declines reports whether a request must not be sent to the broker. A keep-alive takes its place, so that its results
// keep their order.
func (s *Session) declines(id identity) bool { return id.role != ordinary && !s.TakesTransactions() }

func declined(r *request) map[topicPartition]Result {
	results := make(map[topicPartition]Result, len(r.batch))
	for i := range r.batch {
		results[r.batch[i].tp] = Result{BaseOffset: -1, Code: kerr.UnsupportedVersion.Code, Message: "this broker cannot hold transactions"}
	}
	return results
}

func (s *Session) markersRequest(r *request) *kmsg.WriteTxnMarkersRequest {
	m := kmsg.NewWriteTxnMarkersRequestMarker()
	m.ProducerID = r.id.Producer
	m.ProducerEpoch = r.id.ProducerEpoch
	m.CoordinatorEpoch = r.id.CoordinatorEpoch
	m.Committed = r.id.Commit
	for batch := r.batch; len(batch) > 0; {
		t := kmsg.WriteTxnMarkersRequestMarkerTopic{Topic: batch[0].tp.topic}
		n := sameTopic(batch)
		for i := range batch[:n] {
			t.Partitions = append(t.Partitions, batch[i].tp.partition)
		}
		m.Topics = append(m.Topics, t)
		batch = batch[n:]
	}
	return &kmsg.WriteTxnMarkersRequest{Version: s.markersVersion(), Markers: []kmsg.WriteTxnMarkersRequestMarker{m}}
}

func (s *Session) markerResults(body []byte) (map[topicPartition]Result, error) {
	resp := &kmsg.WriteTxnMarkersResponse{Version: s.markersVersion()}
	if err := decodeResponse(body, resp); err != nil {
		return nil, err
	}
	results := make(map[topicPartition]Result)
	for _, m := range resp.Markers {
		for _, t := range m.Topics {
			for _, p := range t.Partitions {
				results[topicPartition{t.Topic, p.Partition}] = Result{BaseOffset: -1, Code: p.ErrorCode}
			}
		}
	}
	return results, nil
}

// noteDenials looks for codes which say that the broker's settings or this node's permissions have changed.
func (s *Session) noteDenials(r *request, results map[topicPartition]Result) {
	if r.id.role == ordinary {
		return
	}
	for _, res := range results {
		if res.Code == kerr.TransactionalIDAuthorizationFailed.Code { // it fails the plain batches of the request too
			s.mu.Lock()
			s.apart = true
			s.mu.Unlock()
		}
		if r.id.role == transactional && Verifies(res.Code) || MissingPermission(res.Code) != "" {
			watch.Signal(s.doubts)
		}
	}
}

// Doubts has a value after the broker has rejected a transactional batch or marker because of a setting or a permission.
// examine.Transactions then fixes the setting, or advises the operator. Only one goroutine may receive.
func (a *Appender) Doubts() <-chan struct{} { return a.doubts }

// MissingPermission maps the error code of a transactional batch or marker to the missing ACL, or "".
func MissingPermission(code int16) string {
	switch code {
	case kerr.TransactionalIDAuthorizationFailed.Code:
		return "WRITE on the transactional id " + kafkawire.ApplierTransactionalID
	case kerr.ClusterAuthorizationFailed.Code:
		return "CLUSTER_ACTION on the cluster, to write transaction markers"
	case kerr.TopicAuthorizationFailed.Code:
		return "WRITE on all topics"
	}
	return ""
}
