package node

import (
	"lockstep/configs"
	"lockstep/internal/requests"
)

func (n *Node) newTails() *requests.Tails {
	return &requests.Tails{
		Source:                 n.applier,
		Access:                 n.access,
		AcknowledgeAtCommit:    n.cfg.Acknowledge == configs.AcknowledgeCommit,
		AuthorizerHasACLs:      n.cfg.Broker.AuthorizerHasACLs,
		BrokerIsKafka:          n.broker.features.isKafka.Load,
		BrokerLimitsBySettings: n.broker.features.limitsBySettings.Load,
	}
}
