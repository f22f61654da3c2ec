package configs

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const sharedFile = `
node: {id: 1, rack: "zone-{id-1}{x}"}
cluster: {id: shared}
data_dir: /var/lib/{id}
listeners: ["INTERNAL://:9092", "EXTERNAL://:{ 9100 + ID }"]
advertised_listeners: ["INTERNAL://kafka-{id}:9092", "EXTERNAL://[2001:db8::{id}]:{id+30090}"]
broker: {bootstrap_server: "127.0.0.1:19092"}
raft: {peers: "1=127.0.0.1:7401,3=127.0.0.1:7403"}
`

func loadShared(t *testing.T, sets []string, environ ...string) (Config, error) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "shared.yaml")
	if err := os.WriteFile(file, []byte(sharedFile), 0o600); err != nil {
		t.Fatal(err)
	}
	return Load(file, sets, environ)
}

// The id that counts in the end is the one that the file's forms stand for.
func TestFormsForEachNode(t *testing.T) {
	c, err := loadShared(t, []string{"admin.listen=127.0.0.1:{id+7500}"}, "LOCKSTEP_NODE_ID=3")
	if err != nil {
		t.Fatal(err)
	}
	got := strings.Join([]string{c.Node.Rack, c.DataDir, formatList(c.Listeners), formatList(c.AdvertisedListeners), c.Admin.Listen}, " ")
	if want := "zone-2{x} /var/lib/{id} INTERNAL://:9092,EXTERNAL://:9103 INTERNAL://kafka-3:9092,EXTERNAL://[2001:db8::3]:30093 127.0.0.1:7503"; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	for _, key := range perNodeKeys {
		if _, ok := knownKeys().byPath[key]; !ok {
			t.Errorf("%s is no setting", key)
		}
	}
}

func TestMistakesOfListeners(t *testing.T) {
	const client = "broker.client_server=127.0.0.1:19093 "
	for sets, want := range map[string]string{
		"node.rack={id*2}":                                                        "write {id}",
		"node.rack={id-2}":                                                        "below 0",
		"listeners=A://h:{id+65535}":                                              "is not a port",
		"node.id=":                                                                "node.id is not set",
		"listener_security_protocol_map=EXTERNAL":                                 "write NAME:PROTOCOL",
		"listener_security_protocol_map=EXTRENAL:SSL":                             "no listener has this name",
		"listener_security_protocol_map=EXTERNAL:SSL":                             "TLS needs a certificate",
		"listener_security_protocol_map=EXTERNAL:SASL_PLAINTEXT":                  "none of its SASL listeners",
		"listener_security_protocol_map=SSL:SSL,ssl:SSL":                          "mapped twice",
		"broker.listeners=EXTERNAL://127.0.0.1:19094":                             "client_server is not set",
		client + "broker.listeners=OTHER://127.0.0.1:19094":                       "no listener of the node",
		client + "broker.listeners=EXTERNAL://127.0.0.2:19094":                    "not a port of the host",
		client + "broker.listeners=EXTERNAL://127.0.0.1:1,EXTERNAL://127.0.0.1:2": "listed twice",
	} {
		if _, err := loadShared(t, strings.Fields(sets)); !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", sets, err, want)
		}
	}
}

func TestProtocolMap(t *testing.T) {
	c, err := loadShared(t, []string{"listener_security_protocol_map=external: sasl_ssl,SSL:SSL", "ssl.cert_file=c", "ssl.key_file=k",
		"broker.client_server=127.0.0.1:19093", "broker.listeners=EXTERNAL://127.0.0.1:19094"})
	if err != nil {
		t.Fatal(err)
	}
	if in, ex := c.Listeners[0], c.Listeners[1]; in.Encrypted() || in.Authenticated() || !ex.Encrypted() || !ex.Authenticated() {
		t.Errorf("listeners %#v", c.Listeners)
	}
	if in, ex := c.Broker.ServerFor("INTERNAL"), c.Broker.ServerFor("EXTERNAL"); in != "" || ex != "127.0.0.1:19094" {
		t.Errorf("clients go to %q and %q", in, ex)
	}
}
