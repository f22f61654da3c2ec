package brokersettings

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"lockstep/internal/sys/shell"
)

// protections lists the settings that protect data or restrict clients, and that a cluster does not enforce on every node. A
// migration stops until the operator has given up each one that the broker uses.
var protections = []row{
	{treatment: Node, names: `max.connections.per.ip=2147483647 max.connections.per.ip.overrides`,
		change: "Behind a node, all clients have the same address, so the broker's new settings lift this limit. The nodes have no limit " +
			"per address: use a firewall, or limits.max_connections for all clients together."},
	{treatment: Lost, names: `max.connection.creation.rate=2147483647`,
		change: "The nodes accept connections at any rate. Limit that with a firewall, and remove the setting: it can only delay the node's connections " +
			"to its broker."},
	{treatment: Node, names: `min.insync.replicas=1`,
		change: "It becomes 1, because each broker is a single-node cluster. A majority of the nodes has every acknowledged record; set " +
			"it on a topic to ask for more brokers."},
	{treatment: Lost, names: `remote.log.storage.system.enable=false`,
		change: "A cluster has no tiered storage, and topics that use it cannot be adopted. lockstep doctor names them, with the remedy."},
	{treatment: Lost, noWeaker: atMost(86400000), names: `producer.id.expiration.ms=86400000`,
		change: "The cluster forgets a producer that has been idle for a day. Check producers that pause for longer: a batch that they " +
			"retry after such a pause is not recognized as a duplicate."},
	{treatment: Lost, noWeaker: atMost(604800000), names: `transactional.id.expiration.ms=604800000`,
		change: "The cluster forgets a transactional id that is unused for seven days, or earlier above transactions.max_ids. A producer that pauses for" +
			" longer must be created again."},
	{treatment: Lost, noWeaker: atLeast(4096), names: `offset.metadata.max.bytes=4096`,
		change: "A committed offset may have 4096 characters of metadata. Consumers that commit more get OFFSET_METADATA_TOO_LARGE, and a lower " +
			"limit does not apply."},
	{treatment: Lost, names: `max.decompressed.message.bytes=2147483639`,
		change: "The nodes limit a decompressed batch to 1 GiB, and no single record. Limit records with max.request.size in the producers."},
	{treatment: Lost, names: `quota.producer.default=9223372036854775807 quota.consumer.default=9223372036854775807`,
		change: "Only Kafka 2 has this setting, and it slows the node down too. Remove it, and set a default quota with kafka-configs.sh " +
			"--entity-type clients --entity-default through a node."},
	{treatment: Lost, names: `client.quota.callback.class`,
		change: "The nodes enforce producer_byte_rate without this plug-in, which sees them as the only producers. Set the quotas with " +
			"kafka-configs.sh, and configure the plug-in not to limit the nodes."},
	{treatment: Own, names: `create.topic.policy.class.name alter.config.policy.class.name`,
		change: "The new brokers do not get the policy, so clients can avoid it through another node. Give them the same setting and its " +
			"jar. The policy also applies to what the nodes create and change on the broker, and must allow those requests."},
	{treatment: Own, names: `security.providers`,
		change: "TLS ends at the node, which uses no Java provider. If logins need it, give the new brokers the same setting and its jar."},
	{treatment: Lost, noWeaker: allowsTLS12, names: `ssl.enabled.protocols=TLSv1.2,TLSv1.3|TLSv1.3,TLSv1.2`, change: tlsOfNodes},
	{treatment: Lost, names: `ssl.cipher.suites`, change: tlsOfNodes},
	{treatment: Lost, names: `ssl.provider ssl.engine.factory.class ssl.trustmanager.algorithm=PKIX|SunX509`, change: tlsWithoutJava},
}

const (
	tlsOfNodes = "TLS ends at the node, which offers TLS 1.2 and 1.3 with Go's cipher suites. Upgrade clients that need others; if fewer are " +
		"required, restrict them in the clients."
	tlsWithoutJava = "TLS ends at the node, which runs no Java code for it, and checks revocation only with ssl.crl_file. Check that the PEM files in each folder's " +
		"tls are what clients need."
)

// allowsTLS12 reports whether a list of protocols has the oldest one that a node accepts.
func allowsTLS12(protocols string) bool { return strings.Contains(protocols, "TLSv1.2") }

// Losses has the protections that a migration would end. For each name it says what happens instead.
type Losses map[string]string

// String returns the losses as one line.
func (l Losses) String() string {
	var all []string
	for _, name := range slices.Sorted(maps.Keys(l)) {
		all = append(all, fmt.Sprintf("%.255q: %s", name, l[name]))
	}
	return strings.TrimSuffix(strings.Join(all, " "), ".")
}

// LostProtections returns the protections among a broker's settings that no node enforces, whatever its own settings are. listeners
// are those that the nodes take over.
func LostProtections(settings map[string]string, listeners []string) Losses {
	lost := Losses{}
	for key, value := range settings {
		if e := lookup(key, listeners); e.losesProtection(value) {
			lost[key] = e.change
		}
	}
	return lost
}

func (e entry) losesProtection(value string) bool {
	if !e.protects || !e.changes(value) {
		return false
	}
	return e.noWeaker == nil || !e.noWeaker(value)
}

// GiveUpFlag is the flag with which the operator of a command accepts a loss.
const GiveUpFlag = "--give-up"

// Check fails unless the operator has given up all of the protections with GiveUpFlag.
func (l Losses) Check(givenUp []string) error {
	return l.CheckWith(givenUp, func(names []string) string {
		words := make([]string, 0, 2*len(names))
		for _, name := range names {
			words = append(words, GiveUpFlag, name)
		}
		return "repeat the command with " + shell.Quote(words...)
	})
}

// CheckWith is Check for an operator who names the protections elsewhere. howToAccept says where.
func (l Losses) CheckWith(givenUp []string, howToAccept func(names []string) string) error {
	var names []string
	var reasons strings.Builder
	for _, name := range slices.Sorted(maps.Keys(l)) {
		if !slices.Contains(givenUp, name) {
			names = append(names, name)
			fmt.Fprintf(&reasons, "  %s: %s\n", name, l[name])
		}
	}

	if names == nil {
		return nil
	}
	return fmt.Errorf("the cluster would not keep these protections of the broker, so nothing is changed:\n%sTo go on without them, %s",
		reasons.String(), howToAccept(names))
}
