//go:build e2e

package harness

import (
	"crypto/rand"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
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

// protections begin the settings of nodes and brokers with which Kafka clients need a login or an ACL.
var protections = []string{"authorizer.class.name=", "broker.client_server=", "broker.security_protocol=SASL", "broker.ssl.cert_file=",
	"ssl.client_auth=required"}

// addTokenIfProtected gives the admin port a token, as the manual requires of a cluster with logins or an authorizer. All nodes
// of a cluster share the file.
func (n *Node) addTokenIfProtected(t *testing.T) {
	settings := n.Settings
	if n.Broker != nil {
		settings = slices.Concat(settings, n.Broker.Settings)
	}
	has := func(prefix string) bool {
		return slices.ContainsFunc(settings, func(s string) bool { return strings.HasPrefix(s, prefix) })
	}
	if has("admin.token_file=") || has("admin.tls.ca_file=") {
		return
	}

	file := filepath.Join(filepath.Dir(n.Dir), "shared-admin.token")
	if _, err := os.Stat(file); err != nil {
		if !slices.ContainsFunc(protections, has) {
			return
		}
		WriteSecret(t, file, []byte(rand.Text()))
	}
	n.Settings = append(slices.Clip(n.Settings), "admin.token_file="+file)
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
