package finding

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
	LogOutputBlocked     Kind = "log-output-blocked"
)

// UndrainUnlessExchanged is the step for a drained node whose broker may be under an exchange, which undrain would cancel. It takes
// the node's id.
const UndrainUnlessExchanged = "when its maintenance is over, run lockstep exchange finish on that machine; " +
	"only if that says that no exchange is under way, run lockstep undrain %d"

var ofNodes = []Description{
	{TwoClusters, Problem, "Two clusters have one `cluster.id`, and neither has the other's records.",
		"stop the clients, keep all disks, and choose the cluster that stays",
		"docs/operating/members.md#if-there-are-two-clusters"},
	{NoMajority, Problem, "Some or all Raft groups have no majority, so nothing is acknowledged there.",
		"run lockstep status on those machines, and start what is down; recover only if their disks are gone for good",
		"docs/operating/lost-majority.md"},
	{NodeDown, Problem, "A node does not run, or its machine is off, hangs or cannot be reached.",
		"check that machine, its Lockstep and the network",
		troubleshooting + "#a-node-or-a-machine-is-down"},
	{CertificateRefused, Problem, "One of two nodes has a wrong or expired certificate, or another CA.",
		"check raft.tls with lockstep doctor on both nodes",
		"docs/operating/certificates.md"},
	{HandshakeRefused, Problem, "Two nodes differ in a setting that must agree.",
		"correct that on the node that differs from the others, and restart it",
		"docs/reference/shared-settings.md#the-nodes-refuse-each-other"},
	{WrongAddress, Problem, "Two nodes advertise the same address, or one advertises another node or a broker.",
		"give each node its own address in advertised_listeners, and restart the one that you change",
		"docs/reference/advertised-addresses.md"},
	{AddressNotHeld, Problem, "A node does not hold its floating address, so clients use the other nodes.",
		"remove that cause, or correct floating.addresses; the node then takes its address by itself",
		"docs/operating/floating-addresses.md#if-something-is-wrong"},
	{CannotStandIn, Warning, "A node could not take the floating address of another.",
		"remove that cause, or correct floating.addresses",
		"docs/operating/floating-addresses.md#if-something-is-wrong"},
	{LinkCut, Problem, "Two nodes run, and one does not hear the other.",
		"check the routes and firewalls of both machines: each must reach the other's Raft port",
		troubleshooting + "#the-network-is-cut"},
	{LookupsFail, Problem, "A node cannot look up a peer or its broker. It dials their last addresses, which it forgets at a restart. Slow lookups are a warning.",
		"repair DNS for that machine, or put the names into its /etc/hosts; restart no node until then",
		troubleshooting + "#dns-fails"},
	{WrongDataDir, Problem, "A node runs with a `data_dir` that is new, old or another node's.",
		"check that its data_dir is the right one, and mounted; if that is lost, keep the broker's data",
		"docs/operating/lost-machine.md"},
	{NotVoting, Problem, "A node runs and takes no part for another reason, such as a wait for its peers.",
		"keep its disks, and remove that reason; the node's log has more",
		troubleshooting},
	{StandsStill, Problem, "A Raft group has done nothing on a node for 3 s, as when its disk stalls.",
		"check the disk and the CPU of that node; if it lasts, run lockstep bundle and restart the node",
		troubleshooting},
	{KeepsFailing, Warning, "A node has lost leadership repeatedly without a plan, and gets none back for a while.",
		"check that machine, its network and its broker; the other nodes log the reason for each change of leader",
		troubleshooting + "#a-disk-is-slow-or-a-node-keeps-failing"},
	{NodeAwaited, Problem, "A node was added or replaced, and the new one has not joined.",
		"start the new node with an empty data_dir, a broker without data, and raft.join: true",
		"docs/operating/add-node.md"},
	{NodeStopping, Problem, "A node was told to stop.",
		"start it again when it has stopped",
		"docs/operating/reboot.md"},
	{NodeSilent, Warning, "A node's last report is over 0.6 s old.",
		"run lockstep status again in a few seconds",
		"docs/operating/status.md#a-nodes-line"},
	{NodeJoining, Problem, "A new node votes when its broker has everything.",
		waitForIt,
		"docs/operating/add-node.md"},
	{NodeUnavailable, Problem, "A node or its broker cannot do its part, for whatever reason.",
		"wait a minute with lockstep status --wait 1m; if it lasts, run lockstep doctor on that machine",
		troubleshooting},
	{NoLeader, Problem, "A Raft group has no leader that serves clients.",
		"wait for the election with lockstep status --wait 1m; if it lasts, read the nodes' logs",
		troubleshooting},
	{NotFollowing, Problem, "A node does not follow the leader of a Raft group.",
		"wait with lockstep status --wait 1m; if it lasts, read that node's log",
		troubleshooting},
	{ClockWrong, Problem, "A node's clock is far from the majority's, or no majority agrees.",
		"set the clocks, and synchronize them with chrony or ntpd",
		"docs/operating/retention.md#clocks"},
	{OldRelease, Problem, "A node's release is too old to serve consumer groups.",
		"upgrade every node; the feature level then rises by itself",
		"docs/operating/upgrade.md"},
	{SettingsDiffer, Warning, "Nodes differ in a setting that should be the same.",
		"give every node the same value, and restart one at a time",
		"docs/reference/shared-settings.md"},
	{RecoveredNodeRefused, Warning, "A node that was recovered into a cluster of its own calls this one.",
		"stop it, or keep clients away from it, and keep its disks",
		"docs/operating/lost-majority.md#if-the-wrong-node-was-recovered"},
	{Drained, Warning, "A node leads only if no other node can.",
		"when its maintenance is over, run lockstep undrain with its id",
		"docs/operating/reboot.md"},
	{Exchanging, Warning, "A node's broker is being exchanged: `lockstep exchange finish` has not succeeded yet.",
		"if the old broker still runs, repeat lockstep exchange begin on that machine, which says when it may stop; " +
			"once the new one runs, run lockstep exchange finish there",
		"docs/operating/exchange.md"},
	{LogOutputBlocked, Warning, "A node drops lines of its log.",
		"check what reads its standard error, or the disk of its log file; lockstep bundle has the newest lines",
		"docs/operating/monitoring.md"},
}
