package finding

import (
	"strings"
	"testing"
)

// The messages are worded as 1.1.0 words them.
func TestMessagesOfAnOlderNode(t *testing.T) {
	for _, c := range []struct {
		message     string
		sent, level Level
		kind        Kind
		node        int32
		without     string
	}{
		{"node 3 serves no client, because the cluster requires an authorizer and its broker has none: set authorizer.class.name there, and restart that broker; " +
			"to turn authorization off, run lockstep authorizer remove", Problem, Problem, AuthorizerMissing, 3, "authorizer remove"},
		{"an authorizer is being added: set authorizer.class.name on every broker, or go back with lockstep authorizer remove",
			Warning, Warning, AuthorizerChanging, 0, "authorizer remove"},
		{`node 2: 1 dead letters of share group "a; b" are stuck, and its deliveries stop at share.partition.max.record.locks: no such topic`,
			Problem, Warning, DeadLettersStuck, 2, ""},
		{`node 1: a transaction of "node 3 is unreachable" is decided and does not end, so consumers with read_committed wait: no leader`,
			Problem, Clients, TransactionStuck, 1, ""},
		{"node 1: clients are refused, because the node has limits.max_connections (5): raise it", Clients, Clients, LimitReached, 1, ""},
		{"node 1: consumer groups take 9 MiB, and the limit is 8 MiB, from which on new ones are refused: delete unused consumer groups",
			Clients, Clients, LimitReached, 1, "raise"},
		{"producers are refused: 2 of 3 disks have reached disk.reserve (node 1 has 1 B); largest topics: a 1 GiB; delete a topic, lower a retention or add space",
			Clients, Clients, ProducersRefused, 1, "delete"},
		{"the Raft logs keep what the broker of node 2 lacks: Raft group 1 is at 12% of its limit, and nothing is written now; bring that broker up to date, " +
			"or go on with one copy: lockstep members excuse 2", Problem, Problem, LogGrowing, 2, "excuse"},
		{"the backup is being restored by node 1: 2 topics, 1 B of 2 B; it stands still, and lockstep restore --cancel removes it: full",
			Warning, Warning, Restoring, 1, "--cancel"},
		{`node 2: the certificate "CN=a; b" of raft.tls expired on 2020-01-01 00:00:00 UTC: replace node.pem`, Problem, Problem, CertificateExpired, 2, "replace"},
		{"node 4: there are two clusters with one cluster.id: that of node 4 has no topics", Problem, Problem, TwoClusters, 4, ""},
		{"the broker of node 2 is down: connection refused", Problem, Problem, BrokerDown, 2, ""},
		{"the backup has no new complete point: no store", Warning, Warning, BackupFailing, 0, ""},
		{"node 2: something else; delete everything", Problem, Problem, Other, 2, ""},
	} {
		f := ofOlderMessage(c.message, c.sent)
		if f.Kind != c.kind || f.Level != c.level || f.Node != c.node || f.Next == "" {
			t.Errorf("%q is read as %+v", c.message, f)
		}
		if c.without != "" && strings.Contains(f.String(), c.without) {
			t.Errorf("%q keeps the older node's advice", f)
		}
	}
}

func TestOlderMessagesKeepTheirFacts(t *testing.T) {
	for message, want := range map[string]string{
		"the backup is being restored by node 1: 2 topics, 1 B of 2 B; it stands still, and lockstep restore --cancel removes it: full": "it stands still: full; fix the reported cause",
		"node 1: clients wait for 1 topics that `lockstep adopt` lists as unfinished; the broker of node 2 holds a part of topic \"t\", " +
			"from a restore that was not finished: restore it again, or run lockstep restore --cancel at that node": `topic "t", from a restore that was not finished; restore them again`,
		"node 1: scram.key_file lacks the key of these users, who cannot log in there: bob; copy the file of another node": "bob; add the keys",
	} {
		if f := ofOlderMessage(message, Warning); !strings.Contains(f.String(), want) {
			t.Errorf("%q lacks %q", f, want)
		}
	}
}

func FuzzOlderMessage(f *testing.F) {
	f.Add("node 99999999999: its clock is 1m ahead: set the clock")
	f.Add("node 2 is drained, and leads only if no other node can: lockstep undrain 2 ends that")

	f.Fuzz(func(t *testing.T, message string) {
		found := ofOlderMessage(message, Problem)
		if found.Next == "" || found.Page == "" || len(found.What) > len(message) {
			t.Errorf("%+v", found)
		}
	})
}
