package finding

import "lockstep/internal/sys/advice"

// Kinds of findings about nodes and their elections.
const (
	TwoClusters          Kind = "two-clusters"
	NoMajority           Kind = "no-majority"
	NodeDown             Kind = "node-down"
	CertificateRefused   Kind = "certificate-refused"
	HandshakeRefused     Kind = "handshake-refused"
	WrongAddress         Kind = "wrong-address"
	AddressNotHeld       Kind = "address-not-held"
	CannotStandIn        Kind = "cannot-stand-in"
	LinkCut              Kind = "link-cut"
	LookupsFail          Kind = "lookups-fail"
	WrongDataDir         Kind = "wrong-data-dir"
	NotVoting            Kind = "not-voting"
	StandsStill          Kind = "stands-still"
	KeepsFailing         Kind = "keeps-failing"
	NodeAwaited          Kind = "node-awaited"
	NodeStopping         Kind = "node-stopping"
	NodeSilent           Kind = "node-silent"
	NodeJoining          Kind = "node-joining"
	NodeUnavailable      Kind = "node-unavailable"
	NoLeader             Kind = "no-leader"
	NotFollowing         Kind = "not-following"
	ClockWrong           Kind = "clock-wrong"
	OldRelease           Kind = "old-release"
	SettingsDiffer       Kind = "settings-differ"
	RecoveredNodeRefused Kind = "recovered-node-refused"
	Drained              Kind = "drained"
	Exchanging           Kind = "exchanging"
	Leaving              Kind = "leaving"
	BrokerCannotGoAlone  Kind = "broker-cannot-go-alone"
	LogOutputBlocked     Kind = "log-output-blocked"
)

// LeavingPage is the manual's page on returning to a single broker.
const LeavingPage = "docs/operating/leave.md"

// UndrainUnlessExchanged is the next step for a drained node whose broker may be in the middle of an exchange, which lockstep
// undrain would cancel. It is a format string that takes the node's id.
const UndrainUnlessExchanged = "when its maintenance is over, run lockstep exchange finish on that machine; " +
	"only if that command reports that no exchange is under way, run lockstep undrain %d"

var ofNodes = []Description{
	{TwoClusters, Problem, "Split brain: two clusters have the same `cluster.id`, and neither has the other's records.",
		"stop the clients, keep all disks, and choose which cluster to keep",
		"docs/operating/split-brain.md"},
	{NoMajority, Problem, "Some or all Raft groups have lost their majority (quorum), so they acknowledge no writes.",
		"run lockstep status on those machines, and start the nodes that are down; recover only if their disks are permanently lost",
		"docs/operating/lost-majority.md"},
	{NodeDown, Problem, "A node is not running, or its machine is off, hangs or cannot be reached.",
		"check that machine, its Lockstep process and the network; " + advice.Firewall,
		troubleshooting + "#a-node-or-a-machine-is-down"},
	{CertificateRefused, Problem, "Two nodes cannot connect, because one has a wrong or expired certificate, or a different CA.",
		"check raft.tls with lockstep doctor on both nodes",
		"docs/operating/certificates.md"},
	{HandshakeRefused, Problem, "Two nodes refuse each other, because they differ in a setting that must be the same.",
		"correct the setting on the node that differs from the others, and restart it",
		"docs/operating/configuration.md#the-nodes-refuse-each-other"},
	{WrongAddress, Problem, "Two nodes advertise the same address, or a node advertises the address of another node or of a broker.",
		"give each node its own address in advertised_listeners, and restart the one that you change",
		"docs/operating/configuration.md#advertised-addresses"},
	{AddressNotHeld, Problem, "A node does not hold its floating address (virtual IP), so clients use the other nodes.",
		"fix the reported cause, or correct floating.addresses; the node then takes its address by itself",
		"docs/operating/floating-addresses.md#if-something-is-wrong"},
	{CannotStandIn, Warning, "A node would not be able to take over another node's floating address.",
		"fix the reported cause, or correct floating.addresses",
		"docs/operating/floating-addresses.md#if-something-is-wrong"},
	{LinkCut, Problem, "Two nodes are running, but one receives no messages from the other.",
		"check the routes and firewalls of both machines: each must reach the other's Raft port",
		troubleshooting + "#the-network-is-cut"},
	{LookupsFail, Problem, "A node cannot resolve the host name of a peer or of its broker. It uses the last known addresses, but forgets them at a restart. Lookups that are only slow are a warning.",
		"repair DNS for that machine, or put the names into its /etc/hosts; do not restart any node until then",
		troubleshooting + "#dns-fails"},
	{WrongDataDir, Problem, "A node runs with a `data_dir` that is new, is out of date, or belongs to another node.",
		"check that its data_dir is the right one and is mounted; if the directory is lost, keep the broker's data",
		"docs/operating/lost-machine.md"},
	{NotVoting, Problem, "A node is running but does not vote, for a reason that has no kind of its own. For example, it may be waiting for its peers.",
		"keep the node's disks, and fix the reported cause; the node's log has details",
		troubleshooting},
	{StandsStill, Problem, "A Raft group has made no progress on a node for 3 s, for example because the node's disk has stalled.",
		"check the disk and the CPU of that node; if the stall persists, run lockstep bundle and restart the node",
		troubleshooting},
	{KeepsFailing, Warning, "A node has repeatedly lost leadership through failures, so it is not given leadership for a while.",
		"check that machine, its network and its broker; the other nodes log the reason for each change of leader",
		troubleshooting + "#a-disk-is-slow-or-a-node-keeps-failing"},
	{NodeAwaited, Problem, "A node was added or replaced, but the new node has not joined yet.",
		"start the new node with an empty data_dir, a broker without data, and raft.join: true; " + advice.Firewall,
		"docs/operating/add-node.md"},
	{NodeStopping, Problem, "A node is shutting down.",
		"start it again when it has stopped",
		"docs/operating/reboot.md"},
	{NodeSilent, Warning, "A node's last report is more than 0.6 s old. The node is busy, or has just failed.",
		"run lockstep status again in a few seconds",
		"docs/operating/status.md#a-nodes-line"},
	{NodeJoining, Problem, "A new node is joining. It becomes a voter when its broker has caught up.",
		waitForCatchUp,
		"docs/operating/add-node.md"},
	{NodeUnavailable, Problem, "A node or its broker is unavailable. Another finding usually names the cause.",
		"wait a minute with lockstep status --wait 1m; if the problem persists, run lockstep doctor on that machine",
		troubleshooting},
	{NoLeader, Problem, "A Raft group has no leader that serves clients.",
		"wait for the election with lockstep status --wait 1m; if the problem persists, read the nodes' logs",
		troubleshooting},
	{NotFollowing, Problem, "A node does not follow the leader of a Raft group.",
		"wait with lockstep status --wait 1m; if the problem persists, read that node's log",
		troubleshooting},
	{ClockWrong, Problem, "A node's clock is far from the majority's, or no majority of the clocks agrees.",
		"set the clocks, and synchronize them with chrony or ntpd",
		"docs/operating/retention.md#clocks"},
	{OldRelease, Problem, "A node runs a release before 1.5.0, or the cluster has not reached the feature level of 1.5.0 yet.",
		"upgrade every node to release 1.5.0 first, or stop all nodes and start them all with the new release",
		"docs/operating/upgrade.md#from-an-older-release"},
	{SettingsDiffer, Warning, "Nodes differ in a setting that should be the same.",
		"give every node the same value, and restart them one at a time",
		"docs/operating/configuration.md#settings-that-must-agree"},
	{RecoveredNodeRefused, Warning, "A node that `lockstep recover` has turned into a separate cluster is trying to connect to this cluster.",
		"stop the recovered node, or keep clients away from it, and keep its disks",
		"docs/operating/split-brain.md#if-the-wrong-node-was-recovered"},
	{Drained, Warning, "A node is drained, so it leads only if no other node can.",
		"when its maintenance is over, run lockstep undrain with its id",
		"docs/operating/reboot.md"},
	{Exchanging, Warning, "A node's broker is being exchanged: `lockstep exchange finish` has not succeeded yet.",
		"if the old broker still runs, repeat lockstep exchange begin on that machine, which reports when the broker may stop; " +
			"once the new one runs, run lockstep exchange finish there",
		"docs/operating/exchange.md"},
	{Leaving, Clients, "A node refuses clients, because `lockstep leave --keep-this-broker` has begun and has not finished.",
		"unless it still runs there, repeat lockstep leave --keep-this-broker on the machine whose broker is kept",
		LeavingPage + "#if-the-command-does-not-finish"},
	{BrokerCannotGoAlone, Warning, "A node cannot keep the committed offsets or the topics' own configs on its broker, which would need them to go on alone.",
		"remove the cause that the broker reports; the node tries again by itself",
		LeavingPage + "#what-each-broker-has"},
	{LogOutputBlocked, Warning, "A node is dropping log lines, because its log output is blocked.",
		"check what reads its standard error, or the disk of its log file; lockstep bundle has the newest lines",
		"docs/operating/monitoring.md"},
}
