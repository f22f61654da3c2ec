package configs

import (
	"fmt"
	"net/netip"
	"testing"
)

func TestSharedListeners(t *testing.T) {
	shared := func(settings []string) string {
		t.Helper()
		c, err := Load("", append([]string{"node.id=1", "cluster.id=c", "data_dir=" + t.TempDir(), "raft.peers=1=127.0.0.1:7400",
			"broker.bootstrap_server=127.0.0.1:19092", "listeners=A://127.0.0.1:1,B://127.0.0.1:2"}, settings...), nil)
		if err != nil {
			t.Fatal(err)
		}
		return c.Shared(netip.MustParseAddr("192.0.2.1"))
	}
	allow := func(entries string) []string { return []string{"allowed_clients=" + entries} }
	many := ""
	for i := range maxSharedEntries {
		many += fmt.Sprintf("A:10.0.0.%d,", i+1)
	}

	for name, c := range map[string]struct {
		one, other []string
		same       bool
	}{
		"ports and order":          {nil, []string{"listeners=B://127.0.0.1:3,A://127.0.0.1:4"}, true},
		"a missing listener":       {nil, []string{"listeners=A://127.0.0.1:1"}, false},
		"a protocol":               {nil, []string{"listener_security_protocol_map=A:SASL_PLAINTEXT", "broker.client_server=127.0.0.1:5"}, false},
		"no entries":               {nil, allow("A:local"), false},
		"another listener's":       {allow("A:local"), allow("B:local"), false},
		"spelling":                 {allow("A:local,A:10.0.0.1"), allow("a:10.0.0.1/32,A:LOCAL,A:10.0.0.1"), true},
		"a member beside cluster":  {allow("A:cluster"), allow("A:cluster,A:192.0.2.1"), true},
		"a member without cluster": {allow("A:local"), allow("A:local,A:192.0.2.1"), false},
		"a stranger":               {allow("A:cluster"), allow("A:cluster,A:192.0.2.2"), false},
		"the end of a long list":   {allow(many + "B:10.0.0.1"), allow(many + "B:10.0.0.2"), false},
	} {
		if one, other := shared(c.one), shared(c.other); (one == other) != c.same {
			t.Errorf("%s: %q and %q", name, one, other)
		}
	}
}
