package configs

import (
	"strings"
	"testing"
)

const witnessFile = `
node: {id: 3, witness: true}
cluster: {id: demo}
data_dir: /var/lib/lockstep
raft:
  peers: [1=127.0.0.1:7401, 2=127.0.0.1:7402, 3=127.0.0.1:7403]
`

func TestWitnessNeedsNeitherBrokerNorListener(t *testing.T) {
	for _, c := range []struct {
		sets []string
		want string
	}{
		{nil, ""},
		{[]string{"listeners=SSL://0.0.0.0:9092", "broker.security_protocol=SASL_SSL"}, ""},
		{[]string{"raft.peers=3=127.0.0.1:7403", "raft.join=true"}, ""},
		{[]string{"raft.peers=3=127.0.0.1:7403"}, "has no broker"},
		{[]string{"raft.founders=3"}, "has no broker"},
		{[]string{"node.witness=false"}, "broker.bootstrap_server is not set"},
	} {
		_, err := Load(write(t, witnessFile), c.sets, nil)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v: %v, want %q", c.sets, err, c.want)
		}
	}
}
