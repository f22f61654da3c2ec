package setup

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"lockstep/internal/kafkaconfig/synonyms"
	"lockstep/internal/ops/kafkaconf"
	"lockstep/internal/sys/smallfile"
)

// kind describes a broker implementation other than Kafka. In its texts, {host} and {port} stand for the broker's new address,
// {node} for node 1's client address, and {file} for the broker's configuration file.
type kind struct {
	name      string
	clusterID string // prefix of its cluster ids; empty if they are not distinctive
	file      string // where its settings usually are
	unit      string // of systemd

	exchangeFlags []string // of lockstep exchange begin

	// fixedPort is true if the broker cannot change its port, so it moves to another loopback address instead.
	fixedPort bool
	// defaults are its default settings, under Kafka's names. reported are the settings that it describes correctly.
	defaults kafkaconf.Properties
	reported []string

	steps     []string // commands that put it behind the node, and start the node
	notes     []string // apply until the exchange, wherever it runs
	stepNotes []string // notes on the steps
}

const (
	kindKafka    = "kafka" // only as a flag's value: Broker.Kind is empty then
	kindChronik  = "chronik"
	kindRedpanda = "redpanda"
	kindOther    = "other"
)

const keyRetention = "log.retention.ms"

// lenient are the fallback defaults of every kind: an unknown setting must neither delete nor reject records.
var lenient = kafkaconf.Properties{keyRetention: "-1", "log.message.timestamp.after.max.ms": synonyms.NoLimit}

const startNode = "systemctl enable --now lockstep"

var kinds = map[string]kind{
	kindChronik: {
		name: "Chronik", clusterID: "chronik-stream", unit: "chronik", fixedPort: true,
		exchangeFlags: []string{"--leave-behind", "quotas"}, // it has none, but does not say so
		defaults:      kafkaconf.Properties{"num.partitions": "3", "auto.create.topics.enable": "true"},
		steps: []string{
			"# Restart Chronik with its data directory and these variables. Remove --bind and --advertise from its command:",
			"#   CHRONIK_BIND={host} CHRONIK_ADVERTISE={host}:{port}",
			"#   CHRONIK_PRODUCE_PROFILE=extreme CHRONIK_WAL_PROFILE=ultra",
			startNode,
		},
		notes: []string{
			"Until Chronik is exchanged, the cluster takes no transactions, and each partition has one batch in flight on node 1. Node 1 refuses lookups by timestamp, and lz4 is stored as gzip.",
			"Chronik keeps no configs of topics: it compacts by its own settings. A deleted topic's name can be used again only after it has restarted.",
		},
		stepNotes: []string{
			"Chronik's HTTP API, at port 6092, moves to {host} too. What is written through it reaches no other broker: only read there. It ends with the exchange.",
		},
	},
	kindRedpanda: {
		name: "Redpanda", clusterID: "redpanda.", file: "/etc/redpanda/redpanda.yaml", unit: "redpanda",
		defaults: kafkaconf.Properties{"auto.create.topics.enable": "false"},
		reported: []string{"auto.create.topics.enable", "num.partitions", "log.retention.ms", "log.retention.bytes"},
		steps: []string{
			"cp -pn {file} {file}" + backupSuffix,
			`rpk redpanda config set redpanda.kafka_api '[{address: "{host}", port: {port}}]' --config {file}`,
			`rpk redpanda config set redpanda.advertised_kafka_api '[{address: "{host}", port: {port}}]' --config {file}`,
			`rpk redpanda config set schema_registry_client.brokers '[{node}]' --config {file}`,
			`rpk redpanda config set pandaproxy_client.brokers '[{node}]' --config {file}`,
			"rpk cluster config set kafka_nodelete_topics '[_redpanda.audit_log, __consumer_offsets]'",
			"rpk cluster config set auto_create_topics_enabled false",
			"systemctl restart redpanda && " + startNode,
		},
		notes: []string{
			"Lockstep has not been tried with a real Redpanda, only with a model of its source. Try the migration on a copy first.",
			"Until Redpanda is exchanged, the cluster takes no transactions: do not migrate while applications use them. lockstep doctor " +
				"names the topics that have had any, and what to do with them.",
			"Redpanda's schema registry and HTTP proxy write straight to their own broker, bypassing the node, unless " +
				"schema_registry_client.brokers and pandaproxy_client.brokers name the node. Both end with the exchange: replace them before it.",
		},
		stepNotes: []string{
			"Remove --kafka-addr and --advertise-kafka-addr if Redpanda is started with them: they override its file. The steps take _schemas out of kafka_nodelete_topics, because the node must change that topic's configs.",
		},
	},
	kindOther: {
		name: "the broker", unit: "OLD-UNIT",
		steps: []string{
			"# Change the broker's own settings, and restart it with its data. It must:",
			"#   listen for Kafka's protocol only at {host}:{port}, without TLS or a login, and advertise that address",
			"#   create no topic by itself, and delete topics on request",
			"#   keep records longer than any topic's retention, if it has no configs of topics",
			startNode,
		},
		notes: []string{
			"The broker is not Apache Kafka, and init does not know it. lockstep doctor examines it, and names what the cluster cannot do until it is exchanged, such as transactions.",
			"Close every other way to write to the broker, such as an HTTP API: records that bypass the node reach no other broker.",
			"The broker's defaults for topics are not copied. Topics that set none of their own get those of Kafka, except for the " +
				"retention and the timestamp limits.",
		},
	},
}

// BrokerKinds returns the values of Source.Kind.
func BrokerKinds() []string { return append([]string{kindKafka}, slices.Sorted(maps.Keys(kinds))...) }

// kindNotes returns the limitations that apply until the broker is exchanged.
func (p *Plan) kindNotes() []string {
	notes := kinds[p.Kind].notes
	if p.Kind == "" || p.Shared[keyRetention] != lenient[keyRetention] {
		return notes
	}
	return append(slices.Clone(notes), "No limit of the broker's retention is known, so the cluster's default is unlimited, also after the exchange: topics without a retention.ms keep all records, until the disks are full. "+
		"To set one, run against a node: kafka-configs.sh --alter --entity-type brokers --entity-default --add-config log.retention.ms=604800000 (7 days; older records are deleted at once).")
}

// movesOtherBroker reports whether the existing broker is not Kafka, and runs in no container.
func (p *Plan) movesOtherBroker() bool { return p.Moved && p.Kind != "" && p.Containers == nil }

// ownLoopback is the address of a broker that keeps its port. It is unusual, so that no client connects to it by accident.
const ownLoopback = "127.0.0.92"

// keepsPort reports whether the node's broker stays at the port of the node's listener.
func (p *Plan) keepsPort(n Node) bool {
	return p.movesOtherBroker() && kinds[p.Kind].fixedPort && p.isFirst(n)
}

// besideBroker adjusts a node's listeners if the first broker cannot change its port. Linux does not allow binding 0.0.0.0 on a
// port that the broker has bound, so node 1 binds its host name, and 127.0.0.1 with a second listener, for bootstrapping only.
// The other nodes get an unused listener of the same name, so that Metadata responses on that listener include them.
func (p *Plan) besideBroker(n Node, bound, advertised []string) (_, _ []string) {
	if !p.keepsPort(p.Nodes[0]) || kafkaconf.IsLoopback(n.Name) {
		return bound, advertised
	}
	const second = "LOCALHOST://"
	l := p.Listeners[0] // such a broker has only one
	_, public := p.addresses(n, l)
	local := n.onLoopback(l.Bound.Port)
	if p.isFirst(n) {
		bound = []string{l.nodeName() + "://" + kafkaconf.Endpoint{Host: n.Name, Port: l.Bound.Port}.String()}
	} else {
		for p.uses(local.Port) || local.Port == p.newController(n).Bound.Port {
			local.Port++
		}
	}
	return append(bound, second+local.String()), append(advertised, second+public.String())
}

// otherStepsFile takes the place of brokerFile in the folder of a broker that is not Kafka.
const otherStepsFile = "broker-steps.txt"

// otherSteps returns the commands that put the existing broker behind node 1, and notes on them.
func (p *Plan) otherSteps(s Source) (commands, notes []string) {
	k := kinds[p.Kind]
	first := p.Nodes[0]
	moved := p.brokerAddress(first, p.OwnPort)
	node, _ := p.addresses(first, p.Listeners[0])
	if node.Everywhere() {
		node.Host = "127.0.0.1"
	}
	fill := strings.NewReplacer("{host}", moved.Host, "{port}", fmt.Sprint(moved.Port), "{file}", shellWord(absolute(s.File, k.file)),
		"{node}", fmt.Sprintf("{address: %q, port: %d}", node.Host, node.Port))
	for _, step := range k.steps {
		commands = append(commands, fill.Replace(step))
	}
	for _, note := range k.stepNotes {
		notes = append(notes, fill.Replace(note))
	}
	if p.keepsPort(first) && !kafkaconf.IsLoopback(first.Name) {
		notes = append(notes, fmt.Sprintf("%s cannot leave port %d, so node 1 has that port only at %s and 127.0.0.1, not on every interface. That name must resolve to an address of its machine.",
			k.name, moved.Port, first.Name))
	}
	return commands, notes
}

// putOtherSteps replaces node 1's broker.properties with the manual steps for a broker other than Kafka, and returns notes.
func (p *Plan) putOtherSteps(files tree, s Source) (notes []string) {
	if !p.movesOtherBroker() {
		return nil
	}
	commands, notes := p.otherSteps(s)
	w := new(page)
	for _, c := range commands {
		w.line("%s", c)
	}
	delete(files, filepath.Join(p.Nodes[0].Folder(), brokerFile))
	files[filepath.Join(p.Nodes[0].Folder(), otherStepsFile)] = []byte(w.String())
	return notes
}

// otherStepsIn returns a folder's otherStepsFile, nil if its broker is Kafka.
func otherStepsIn(folder string) []byte {
	raw, _ := smallfile.Read(filepath.Join(folder, otherStepsFile))
	return raw
}

// commands shows the lines of an otherStepsFile.
func (w *page) commands(raw []byte) {
	for line := range strings.Lines(string(raw)) {
		w.command("%s", strings.TrimSuffix(line, "\n"))
	}
}

// moveOtherBroker shows the commands on the first machine.
func (w *page) moveOtherBroker(p *Plan, o Options, b *Broker, files tree) {
	first := p.Nodes[0]
	w.head("On %s, as root. Clients pause while %s restarts:", first.Name, kinds[p.Kind].name)
	w.command("lockstep init install %s", shellWord(filepath.Join(o.Dir, first.Folder())))
	w.startFloating(first)
	w.command("%s doctor%s", p.program(first), Source{Address: b.askedAt}.flags())
	w.commands(files[filepath.Join(first.Folder(), otherStepsFile)])
}

// absolute returns the absolute form of path, or usual if path is empty.
func absolute(path, usual string) string {
	if abs, err := filepath.Abs(path); err == nil && path != "" {
		return abs
	}
	return usual
}
