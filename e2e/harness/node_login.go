//go:build e2e

package harness

import (
	"net/http"
	"os"
	"strings"
)

// tokenFile returns the file with the node's admin token, "" if its settings have none.
func (n *Node) tokenFile() string {
	for _, setting := range n.Settings {
		if file, ok := strings.CutPrefix(setting, "admin.token_file="); ok {
			return file
		}
	}
	return ""
}

// AdminClient returns a client for the node's admin port, which sends the token if the node has one.
func (n *Node) AdminClient() *http.Client {
	client := *AdminClient
	if n.Secure != nil {
		client = *n.Secure.Client
	}
	if client.Transport == nil {
		client.Transport = http.DefaultTransport
	}
	if file := n.tokenFile(); file != "" {
		client.Transport = tokenTransport{file, client.Transport}
	}
	return &client
}

type tokenTransport struct {
	file string
	next http.RoundTripper
}

func (t tokenTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	token, err := os.ReadFile(t.file)
	if err != nil {
		return nil, err
	}
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	return t.next.RoundTrip(r)
}
