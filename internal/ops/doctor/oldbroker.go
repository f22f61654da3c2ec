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

const whyOldFormat = "the broker converts every batch to a format without producers and headers"

// checkUnlistableUsers warns about SCRAM users on a broker without DescribeUserScramCredentials, such as Kafka before 2.7.
func (m *Migration) checkUnlistableUsers(ctx context.Context) []Finding {
	nodes, err := m.Broker.Nodes(ctx)
	scram := false
	for id := range nodes {
		var settings map[string]string
		settings, err = m.Broker.Settings(ctx, id)
		scram = scram || broker.OffersSCRAM(settings)
	}
	switch {
	case err != nil:
		return unknown("look for SCRAM in its sasl.enabled.mechanisms", "the broker returns neither its users nor its settings: %v", err)
	case !scram:
		return ok("the broker offers no SCRAM")
	}
	return []Finding{{Severity: Warning, What: "the broker offers SCRAM, but has no API to list or set users (added in Kafka 2.7)",
		Why: "its users can log in on this node but not on the nodes that join, " +
			"and no password can be set through a node until this broker is exchanged",
		Next: "list the users with kafka-configs.sh --zookeeper --describe --entity-type users. Create them directly on each new " +
			"broker before its node starts, also on this broker's replacement. Then set them again through a node"}}
}

// checkQuotas warns that a Kafka before 2.6 cannot list its quotas.
func (m *Migration) checkQuotas(ctx context.Context) []Finding {
	switch _, err := m.Broker.OwnQuotas(ctx, m.User); {
	case errors.Is(err, broker.ErrUnsupported):
		return []Finding{{Severity: Warning,
			What: "the broker's quotas cannot be listed (the API was added in Kafka 2.6; Chronik has no quotas)",
			Why:  "the other brokers do not get this broker's quotas, and a default quota for all clients throttles the node",
			Next: "for Kafka, list them with kafka-configs.sh --zookeeper --describe --entity-type users (and clients). " +
				"Remove the default quotas, and set the quotas again through a node after this broker is exchanged"}}
	case err != nil:
		return unknown("check them with kafka-configs.sh --describe --entity-type users, and clients",
			"the broker does not list its quotas: %v", err)
	}
	return ok("the broker's quotas will be copied to every broker")
}
