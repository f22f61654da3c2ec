package doctor

import (
	"context"
	"errors"
	"regexp"

	"lockstep/internal/broker"
)

// releaseFindings reports a Kafka that is too old. Other checks report an unreachable broker.
func releaseFindings(ctx context.Context, check func(context.Context) error) []Finding {
	if old, is := errors.AsType[*broker.OldKafkaError](check(ctx)); is {
		return []Finding{{Check: "broker's release", Severity: Error, What: old.Error(),
			Why: "the broker forgets a producer whose records were deleted, and then refuses the node's batches", Next: old.Next()}}
	}
	return nil
}

// isPreBatchFormat matches the values of message.format.version from before Kafka 0.11.
var isPreBatchFormat = regexp.MustCompile(`^0\.(8|9|10)\b`).MatchString

const oldFormat = "the broker converts every batch to a format without producers and headers"

// unlistedUsers warns about SCRAM users on a broker without DescribeUserScramCredentials, such as Kafka before 2.7.
func (m *Move) unlistedUsers(ctx context.Context) []Finding {
	nodes, err := m.Broker.Nodes(ctx)
	scram := false
	for id := range nodes {
		var settings map[string]string
		settings, err = m.Broker.Settings(ctx, id)
		scram = scram || broker.OffersSCRAM(settings)
	}
	switch {
	case err != nil:
		return unknown("look for SCRAM in its sasl.enabled.mechanisms", "the broker returns neither them nor its settings: %v", err)
	case !scram:
		return ok("the broker offers no SCRAM")
	}
	return []Finding{{Severity: Warning, What: "the broker offers SCRAM, and no request lists or sets its users, as before Kafka 2.7",
		Why: "its users can log in on this node but not on the nodes that join, and no password can be set through a node until this " +
			"broker is exchanged",
		Next: "list them with kafka-configs.sh --zookeeper --describe --entity-type users. Create each on every new broker itself before its node starts, " +
			"also on the one that replaces this broker. Afterwards set them again through a node"}}
}

// quotas warns that a Kafka before 2.6 cannot list its quotas.
func (m *Move) quotas(ctx context.Context) []Finding {
	switch _, err := m.Broker.OwnQuotas(ctx, m.User); {
	case errors.Is(err, broker.ErrUnsupported):
		return []Finding{{Severity: Warning, What: "no request lists the broker's quotas, as with Chronik, which has none, and before Kafka 2.6",
			Why:  "if it has any, the other brokers do not get them, and one for all clients slows the node down",
			Next: "for Kafka, list them with kafka-configs.sh --zookeeper --describe --entity-type users, and clients. Remove those for all; set them again through a node when this broker is exchanged"}}
	case err != nil:
		return unknown("check them with kafka-configs.sh --describe --entity-type users, and clients", "the broker does not return them: %v", err)
	}
	return ok("every broker gets those that it has")
}
