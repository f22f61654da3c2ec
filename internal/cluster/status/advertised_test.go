package status

import (
	"fmt"
	"slices"
	"testing"

	"lockstep/internal/cluster/announce"
)

// advertising is a node with one listener.
type advertising struct {
	host, binds, advertises string
	down, older             bool
}

func wrongAddressesOf(all ...advertising) (texts []string) {
	var nodes []Node
	announced, last := make(map[int32]*announce.Announcement), make(map[int32]*announce.Announcement)
	for i, n := range all {
		id := int32(i + 1)
		nodes = append(nodes, Node{ID: id, Raft: fmt.Sprintf("%s:740%d", n.host, id), Admin: fmt.Sprintf("https://%s:750%d", n.host, id),
			Kafka: map[string]string{"A": n.advertises}})

		last[id] = new(announce.Announcement)
		if !n.older {
			last[id].Ports = announce.Ports{Listeners: map[string]string{"A": n.binds}, Broker: []string{fmt.Sprintf("127.0.0.1:1909%d", id), n.host + ":29092"}}
		}
		if !n.down {
			announced[id] = last[id]
		}
	}

	s := Cluster{Nodes: nodes}
	s.addWrongAddresses(announced, last)
	for _, f := range s.Findings {
		texts = append(texts, f.What)
	}
	return texts
}

func TestWrongAdvertisedAddressesAreNamed(t *testing.T) {
	remote := func(host, advertises string) advertising {
		return advertising{host: host, binds: "0.0.0.0:9092", advertises: advertises}
	}
	local := func(port, advertises string) advertising {
		return advertising{host: "127.0.0.1", binds: "127.0.0.1:" + port, advertises: advertises}
	}

	for name, c := range map[string]struct {
		one, two advertising
		want     []string
	}{
		"a copied file": {remote("one", "one:9092"), remote("two", "ONE:9092"), []string{"node 2 advertises A://ONE:9092, which is a listener of node 1"}},
		"on one machine": {local("9092", "127.0.0.1:9092"), local("9093", "localhost:9092"),
			[]string{"node 2 advertises A://localhost:9092, which is a listener of node 1"}},
		"swapped": {remote("one", "two:9092"), remote("two", "one:9092"),
			[]string{"node 1 advertises A://two:9092, which is a listener of node 2", "node 2 advertises A://one:9092, which is a listener of node 1"}},
		"one load balancer": {remote("one", "lb:9092"), remote("two", "lb:9092"),
			[]string{"node 2 advertises A://lb:9092, and so does node 1"}},
		"an older node": {remote("one", "one:9092"), advertising{host: "two", advertises: "one:9092", older: true},
			[]string{"node 2 advertises A://one:9092, which is a listener of node 1"}},
		"its broker":   {local("9092", "127.0.0.1:19091"), local("9093", "127.0.0.1:9093"), []string{"node 1 advertises A://127.0.0.1:19091, which is the broker of node 1"}},
		"a far broker": {remote("one", "two:29092"), remote("two", "two:9092"), []string{"node 1 advertises A://two:29092, which is the broker of node 2"}},
		"other ports": {remote("one", "one:7401"), remote("two", "one:7501"),
			[]string{"node 1 advertises A://one:7401, which is the internode port of node 1", "node 2 advertises A://one:7501, which is the admin port of node 1"}},

		"the usual":                {one: remote("one", "one:9092"), two: remote("two", "two:9092")},
		"names for clients":        {one: remote("one", "lb:9001"), two: remote("two", "lb:9002")},
		"a successor":              {one: advertising{host: "one", advertises: "one:9092", down: true}, two: remote("one", "one:9092")},
		"published ports":          {one: remote("host", "host:9093"), two: remote("host", "host:9092")},
		"tunnels at brokers' port": {one: remote("one", "localhost:19091"), two: remote("two", "localhost:19092")},
	} {
		if got := wrongAddressesOf(c.one, c.two); !slices.Equal(got, c.want) {
			t.Errorf("%s: %q", name, got)
		}
	}
}

func TestWrongAddressOutlastsTheNodeThatHasIt(t *testing.T) {
	stopped := advertising{host: "kafka-1", binds: "0.0.0.0:9092", advertises: "kafka-1:9092", down: true}
	copied := advertising{host: "kafka-2", binds: "0.0.0.0:9092", advertises: "kafka-1:9092"}
	if got := wrongAddressesOf(stopped, copied); len(got) != 1 {
		t.Errorf("%q", got)
	}

	successor := advertising{host: "kafka-1", binds: "0.0.0.0:9092", advertises: "kafka-1:9092"}
	if got := wrongAddressesOf(stopped, successor); got != nil {
		t.Errorf("a new node on the same machine: %q", got)
	}
}
