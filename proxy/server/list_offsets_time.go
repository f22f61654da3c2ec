package server

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/client"
)

// TimeSearch returns the first record at or after a time, from the committed log start offset on. If committed is set
// (read_committed), it stops at the last stable offset.
type TimeSearch func(ctx context.Context, topic *proxy.Topic, partition int32, ms int64, committed bool) (Found, error)

// Found is the result of a TimeSearch.
type Found struct {
	Offset, TimestampMs int64 // -1 if no record was found
	Partial             bool  // part of the log before the result was not searched
}

// searchAgain repeats a search by timestamp in which the broker found a filler, a deleted record or none: deleted records can
// hide the others from its search. The broker has already checked the client's permissions.
func (s *Server) searchAgain(r *client.Request, req *kmsg.ListOffsetsRequest, log trimmedLog, p *kmsg.ListOffsetsResponseTopicPartition) {
	ctx, cancel := context.WithTimeout(r.Context, endOffsetTimeout)
	defer cancel()
	found, err := s.cfg.SearchByTime(ctx, log.topic, p.Partition, log.timestamp, req.IsolationLevel == kafkawire.ReadCommitted)
	switch {
	case err != nil:
		failSearch(r, p, err)
	case found.Partial && p.Offset >= 0:
		// The record may be in the unsearched part. Keep the broker's result, raised to the log start, so nothing is skipped.
	default:
		p.Offset = found.Offset
		p.Timestamp = found.TimestampMs
	}
}

// failSearch makes the client ask again. "Not found" would make a consumer skip to the end.
func failSearch(r *client.Request, p *kmsg.ListOffsetsResponseTopicPartition, err error) {
	r.Warn("", "time search", "cannot search a log by time; the client gets a retriable error", "error", err)
	*p = unknownOffset(p.Partition, kerr.NotLeaderForPartition.Code)
}
