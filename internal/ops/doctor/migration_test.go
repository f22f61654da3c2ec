package doctor

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"lockstep/internal/broker"
	"lockstep/internal/replica/foreigntopics"
	"lockstep/kafkawire"
)

type fakeMigratingBroker struct {
	idle   []string
	users  []kafkawire.User
	groups map[string][]string
	// If mechanisms is set, the broker cannot list its users. With noQuotas, it cannot list its quotas.
	mechanisms string
	noQuotas   bool
	offsets    map[string][]broker.GroupOffset

	skipsMarkers bool
	active       []string
	unlisted     error // returned by ActiveTransactionalIDs
	hanging      []broker.Hanging

	Broker
}

func (b fakeMigratingBroker) SkipsMarkers(context.Context) (bool, error) { return b.skipsMarkers, nil }

func (b fakeMigratingBroker) ActiveTransactionalIDs(_ context.Context, since time.Time) ([]string, error) {
	if time.Since(since) > time.Hour {
		return append(b.idle, b.active...), b.unlisted
	}
	return b.active, b.unlisted
}

func (b fakeMigratingBroker) HangingTransactions(context.Context) ([]broker.Hanging, error) {
	return b.hanging, nil
}

func (b fakeMigratingBroker) Nodes(context.Context) (map[int32]string, error) {
	return map[int32]string{0: ""}, nil
}
func (b fakeMigratingBroker) Settings(context.Context, int32) (map[string]string, error) {
	return map[string]string{"listener.name.out.sasl.enabled.mechanisms": b.mechanisms}, nil
}

func (b fakeMigratingBroker) OwnQuotas(context.Context, string) (map[string]float64, error) {
	if b.noQuotas {
		return nil, broker.ErrUnsupported
	}
	return nil, nil
}

func (b fakeMigratingBroker) Users(context.Context) ([]kafkawire.User, error) {
	if b.mechanisms != "" {
		return nil, broker.ErrUnsupported
	}
	return b.users, nil
}

func (b fakeMigratingBroker) ClusterID(context.Context) (string, error) { return "old", nil }
func (b fakeMigratingBroker) GroupsByProtocol(context.Context) (map[string][]string, error) {
	return b.groups, nil
}

func (b fakeMigratingBroker) AllOffsets(context.Context) (map[string][]broker.GroupOffset, error) {
	return b.offsets, nil
}

func TestMigrationWarnsOfShareGroups(t *testing.T) {
	m := &Migration{Broker: fakeMigratingBroker{groups: map[string][]string{"share": {"q"}}, offsets: map[string][]broker.GroupOffset{
		"jobs": {{Group: "q", Again: 3}, {Group: "q", Partition: 1, Again: 4}, {Group: "q", Partition: 2, Guessed: true}}, "done": {{Group: "q"}}}}}
	found := m.checkGroups(t.Context())
	if len(found) != 3 || !strings.Contains(found[1].Next, "share.acquire.mode=record_limit") ||
		!strings.Contains(found[2].What, "up to 7 acknowledged") || !strings.Contains(found[2].What, "partitions [2]") {
		t.Errorf("%+v", found)
	}
}

func TestEveryMigrationProblemHasANextStep(t *testing.T) {
	topic := func(t ScannedTopic) func(*Migration) { return func(m *Migration) { m.Topics = []ScannedTopic{t} } }
	for words, c := range map[string]struct {
		edit func(*Migration)
		want Severity
	}{
		"1 topic with 3 MiB":    {topic(ScannedTopic{Bytes: 3 << 20}), OK},
		"cannot be read":        {topic(ScannedTopic{Err: errors.New("denied")}), Error},
		"11 partitions":         {topic(ScannedTopic{Partitions: 11}), Error},
		"magic 2":               {topic(ScannedTopic{Problem: "is not magic 2"}), Error},
		"holes":                 {topic(ScannedTopic{Problem: "has holes, though it is not compacted"}), Error},
		"tiered":                {topic(ScannedTopic{Config: map[string]string{"remote.storage.enable": "true"}}), Error},
		"max.message.bytes":     {topic(ScannedTopic{Config: map[string]string{"max.message.bytes": "2147483648"}}), Warning},
		"a transaction is open": {topic(ScannedTopic{HasOpenTransaction: true}), Warning},
		"transactions.enabled":  {topic(ScannedTopic{HadTransactions: true}), Error},
		"not saved":             {func(m *Migration) { m.SaveErr = errors.New("denied") }, Warning},
		"about 60 s longer":     {func(m *Migration) { m.LastPassTime = time.Minute }, Warning},
		"Lockstep gives": {topic(ScannedTopic{Config: map[string]string{"compression.type": "producer", "max.message.bytes": "2147483647",
			"message.timestamp.type": "CreateTime", "min.insync.replicas": "1", "segment.jitter.ms": "0"}}), Error},
		"cannot hold": {func(m *Migration) {
			m.Topics, m.TransactionsEnabled = []ScannedTopic{{HadTransactions: true}}, true
			m.Profile = func(context.Context) (*broker.Profile, error) {
				return &broker.Profile{Transactions: broker.TransactionSupport{Examined: true, Reason: "it has no markers"}}, nil
			}
		}, Error},
		"version is 0.10.2":  {topic(ScannedTopic{Config: map[string]string{"message.format.version": "0.10.2-IV0"}}), Error},
		"hanging":            {topic(ScannedTopic{Problem: "has a hanging transaction"}), Error},
		"offers SCRAM":       {func(m *Migration) { m.Broker = fakeMigratingBroker{mechanisms: "PLAIN,SCRAM-SHA-512"} }, Warning},
		"offers no SCRAM":    {func(m *Migration) { m.Broker = fakeMigratingBroker{mechanisms: "PLAIN"} }, OK},
		"broker's quotas":    {func(m *Migration) { m.Broker = fakeMigratingBroker{noQuotas: true} }, Warning},
		"has no topics":      {func(m *Migration) { m.HasPeers = true }, Warning},
		"new-cluster exists": {func(m *Migration) { m.HasPeers, m.NewClusterFile = true, "" }, OK},
		"cluster.id":         {func(m *Migration) { m.ClusterID = "new" }, Warning},
		"(1) continue":       {func(m *Migration) { m.Broker = fakeMigratingBroker{groups: map[string][]string{"streams": {"q"}}} }, OK},
		"share groups":       {func(m *Migration) { m.Broker = fakeMigratingBroker{groups: map[string][]string{"share": {"q"}}} }, Warning},
		"alice":              {func(m *Migration) { m.Broker = fakeMigratingBroker{users: []kafkawire.User{{Name: "alice"}}} }, Warning},
	} {
		m := &Migration{Broker: fakeMigratingBroker{}, ClusterID: "old", MaxPartitions: 10, MaxBatchBytes: 1<<31 - 1, NewClusterFile: "new-cluster"}
		c.edit(m)
		found := slices.DeleteFunc(runChecks(t.Context(), migrationChecks(m)), func(f Finding) bool { return f.Severity == OK && !strings.Contains(f.What, words) })
		found = slices.DeleteFunc(found, func(f Finding) bool { return f.Check == "time to copy" && f.Severity == Unknown }) // beside a topic's error
		if len(found) != 1 || found[0].Severity != c.want || !strings.Contains(found[0].What, words) || (found[0].Next == "") != (c.want == OK) {
			t.Errorf("%s: %+v", words, found)
		}
	}
}

func TestNextStepDependsOnTheCause(t *testing.T) {
	for cause, want := range map[foreigntopics.Cause]string{
		foreigntopics.CauseGap: "cleanup.policy", foreigntopics.CauseHangingTransaction: "upgrade the broker", 0: "delete the records up to that offset",
	} {
		found := new(Migration).topicFindings(&ScannedTopic{Problem: "is not compacted, and has a hanging transaction", Cause: cause})
		if len(found) != 1 || !strings.Contains(found[0].Next, want) {
			t.Errorf("cause %d: %+v", cause, found)
		}
	}
}
