package fsm

import "github.com/twmb/franz-go/pkg/kerr"

// DeclaredLevel is the feature level from which a topic keeps all that was declared of it: the replication factor of a
// reassignment or an adoption, and the configs that Kafka 4 does not have.
const DeclaredLevel = 11

// ReassignTopic sets the replication factor that clients see. No partition moves.
type ReassignTopic struct {
	Topic  uint64 `json:"topic"`
	Factor int32  `json:"factor"`
}

// ShownFactor returns the replication factor that clients see, 0 for all nodes that hold a partition.
func (t *CatalogTopic) ShownFactor() int32 {
	if t.Factor > 0 {
		return t.Factor
	}
	return t.Replicas
}

func (c *Catalog) reassignTopic(a *ReassignTopic) Result {
	t := c.Topics[a.Topic]
	switch {
	case c.FeatureLevel < DeclaredLevel:
		return belowDeclaredLevel()
	case t == nil || t.State == TopicDeleting:
		return rejected(kerr.UnknownTopicOrPartition.Code, "no such topic")
	case a.Factor < 1:
		return rejected(kerr.InvalidReplicationFactor.Code, "a topic has at least one replica")
	}

	c.edit(t, func(t *CatalogTopic) {
		t.Factor = a.Factor
		if t.Replicas > 0 {
			t.Replicas = max(t.Replicas, a.Factor) // a lower factor must not weaken min.insync.replicas
		}
	})
	return Result{Topic: t.ID}
}

func belowDeclaredLevel() Result {
	return rejected(kerr.InvalidRequest.Code, "a replication factor is set from feature level %d on", DeclaredLevel)
}
