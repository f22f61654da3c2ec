package doctor

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"lockstep/kafkawire"
)

type movedBroker struct {
	users  []kafkawire.User
	groups map[string][]string
}

func (b movedBroker) Users(context.Context) ([]kafkawire.User, error) { return b.users, nil }
func (b movedBroker) ClusterID(context.Context) (string, error)       { return "old", nil }
func (b movedBroker) GroupsByProtocol(context.Context) (map[string][]string, error) {
	return b.groups, nil
}

func TestEveryObstacleOfTheMoveHasARemedy(t *testing.T) {
	topic := func(t MovedTopic) func(*Move) { return func(m *Move) { m.Topics = []MovedTopic{t} } }
	for words, c := range map[string]struct {
		edit func(*Move)
		want Severity
	}{
		"1 topic with 3 MiB":    {topic(MovedTopic{Bytes: 3 << 20}), OK},
		"cannot be read":        {topic(MovedTopic{Err: errors.New("denied")}), Error},
		"11 partitions":         {topic(MovedTopic{Partitions: 11}), Error},
		"magic 2":               {topic(MovedTopic{Problem: "is not magic 2"}), Error},
		"holes":                 {topic(MovedTopic{Problem: "has holes, though it is not compacted"}), Error},
		"tiered":                {topic(MovedTopic{Config: map[string]string{"remote.storage.enable": "true"}}), Error},
		"cannot keep x":         {topic(MovedTopic{Dropped: []string{"x"}}), Warning},
		"max.message.bytes":     {topic(MovedTopic{Config: map[string]string{"max.message.bytes": "2147483648"}}), Warning},
		"a transaction is open": {topic(MovedTopic{Open: true}), Warning},
		"transactions.enabled":  {topic(MovedTopic{Transactions: true}), Error},
		"read in 1m0s":          {func(m *Move) { m.Reading = time.Minute }, Warning},
		"Lockstep gives": {topic(MovedTopic{Config: map[string]string{"compression.type": "producer", "max.message.bytes": "2147483647",
			"message.timestamp.type": "CreateTime", "min.insync.replicas": "1", "segment.jitter.ms": "0"}}), Error},
		"has no topics":  {func(m *Move) { m.HasPeers = true }, Warning},
		"told that":      {func(m *Move) { m.HasPeers, m.NewClusterFile = true, "" }, OK},
		"cluster.id":     {func(m *Move) { m.ClusterID = "new" }, Warning},
		"streams groups": {func(m *Move) { m.Broker = movedBroker{groups: map[string][]string{"streams": {"q"}}} }, Error},
		"alice":          {func(m *Move) { m.Broker = movedBroker{users: []kafkawire.User{{Name: "alice"}}} }, Warning},
	} {
		m := &Move{Broker: movedBroker{}, ClusterID: "old", MaxPartitions: 10, MaxBatchBytes: 1<<31 - 1, NewClusterFile: "new-cluster"}
		c.edit(m)
		found := slices.DeleteFunc(runChecks(t.Context(), moveChecks(m)), func(f Finding) bool { return f.Severity == OK && !strings.Contains(f.What, words) })
		if len(found) != 1 || found[0].Severity != c.want || !strings.Contains(found[0].What, words) || (found[0].Next == "") != (c.want == OK) {
			t.Errorf("%s: %+v", words, found)
		}
	}
}
