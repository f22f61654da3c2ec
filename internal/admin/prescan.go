package admin

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"

	"lockstep/internal/replica/foreigntopics"
)

// storePrescan takes what the chart's Job has read of the broker before a takeover.
func (s *Server) storePrescan(w http.ResponseWriter, r *http.Request) {
	encoded, err := io.ReadAll(http.MaxBytesReader(w, r.Body, foreigntopics.MaxPrescanBytes))
	if err != nil {
		writeError(w, http.StatusBadRequest, err)
		return
	}

	if err := s.cluster.StorePrescan(encoded); err != nil {
		writeError(w, http.StatusConflict, err)
		return
	}
	writeJSON(w, http.StatusOK, acceptedResponse{true, nil})
}

// StorePrescan gives a node what was read of its broker, so that its takeover reads only what is new.
func (c *Client) StorePrescan(ctx context.Context, addr string, encoded []byte) error {
	resp, err := c.send(ctx, http.MethodPost, addr, "/before-move", nil, bytes.NewReader(encoded))
	if err != nil {
		return fmt.Errorf("give %s what was read of its broker: %w", addr, err)
	}
	return resp.Body.Close()
}
