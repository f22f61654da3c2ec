package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"lockstep/fsm"
	"lockstep/internal/replica/repair"
)

// keysResponse is the response to /keys. Both fields are empty if the keys agree.
type keysResponse struct {
	Difference *repair.KeyDifference `json:"difference,omitempty"`
	Error      string                `json:"error,omitempty"`
}

// keys compares the last values of a partition's keys with those on another node's broker. The header is sent at
// once, so that the client does not time out.
func (s *Server) keys(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	topic, topicErr := strconv.ParseUint(q.Get("topic_id"), 10, 64)
	partition, partitionErr := strconv.ParseInt(q.Get("partition"), 10, 32)
	node, nodeErr := nodeID(q.Get("node"))
	if cmp.Or(topicErr, partitionErr, nodeErr) != nil {
		writeError(w, http.StatusBadRequest, errors.New("keys needs ?topic_id=, ?partition= and ?node="))
		return
	}
	respondLater(w, func() any {
		difference, err := s.cfg.Replicas.CompareKeys(r.Context(), fsm.TP{Topic: topic, Partition: int32(partition)}, node)
		if err != nil {
			return keysResponse{difference, err.Error()}
		}
		return keysResponse{Difference: difference}
	})
}

// CompareKeys compares the latest value of each key in a partition between the node at addr and another node. It returns nil if
// they agree.
func (c *Client) CompareKeys(ctx context.Context, addr string, topic uint64, partition, node int32) (*repair.KeyDifference, error) {
	q := url.Values{"topic_id": {fmt.Sprint(topic)}, "partition": {fmt.Sprint(partition)}, "node": {fmt.Sprint(node)}}
	var reply keysResponse
	err := c.decode(ctx, &reply, http.MethodGet, addr, "/keys", q)
	if err == nil && reply.Error != "" {
		err = errors.New(reply.Error)
	}
	if err != nil {
		return nil, fmt.Errorf("have %s compare the keys with node %d: %w", addr, node, err)
	}
	return reply.Difference, nil
}
