//go:build e2e

package harness

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
)

// HandedBack is the outcome of HandBack on one node's broker.
type HandedBack struct {
	Occupied     []string `json:"occupied"`
	Unsupported  []string `json:"unsupported_groups"`
	Transactions []string `json:"open_transactions"`
	Busy         []string `json:"busy_topics"`
	Again        int      `json:"delivered_again"`
	WithFillers  int      `json:"topics_with_fillers"`
	Error        string   `json:"error"`
}

// HandBack calls POST /leave, which prepares every broker to run alone while the nodes keep running. So one test can check all
// brokers, whereas lockstep leave keeps only one. The reports are by node, and come with the error if a broker is not ready.
func (n *Node) HandBack(ctx context.Context, endTransactions bool) (map[int]HandedBack, error) {
	url := fmt.Sprintf("%s/leave?end_transactions=%t", n.AdminURL(), endTransactions)
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, nil)
	if err != nil {
		return nil, err
	}
	client := n.AdminClient()
	client.Timeout = 0 // ctx bounds the request
	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()

	var reports map[int]HandedBack
	if err := json.NewDecoder(resp.Body).Decode(&reports); err != nil {
		return nil, fmt.Errorf("POST /leave to node %d (HTTP %d): %w", n.ID, resp.StatusCode, err)
	}
	for id, r := range reports {
		unfinished := endTransactions && len(r.Transactions)+len(r.Busy) > 0
		if r.Error != "" || len(r.Occupied)+len(r.Unsupported) > 0 || unfinished {
			return reports, fmt.Errorf("the broker of node %d cannot run alone: %+v", id, r)
		}
	}
	return reports, nil
}
