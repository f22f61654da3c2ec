package finding

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Releases up to 1.1.0 send plain messages instead of findings. This file is the only place that classifies a message by its text.
// The patterns match the wording of those releases, so they must not change when the current messages do.

// olderMessage recognizes a message by its beginning, so that a name later in the message cannot change its kind. If the pattern has
// capture groups, they contain the message without its advice.
type olderMessage struct {
	kind    Kind
	pattern *regexp.Regexp
	next    string // overrides the kind's next step, unless it is empty
}

func older(kind Kind, pattern string) olderMessage {
	return olderMessage{kind: kind, pattern: regexp.MustCompile(`(?s)^(?:` + pattern + `)`)}
}

func (m olderMessage) withNext(next string) olderMessage {
	m.next = next
	return m
}

// olderOwn are the messages that an older node announces about itself.
var olderOwn = []olderMessage{
	older(DeadLettersStuck, `\d+ dead letters of share group |the dead letters of \d+ more`),
	older(QueueStuck, `(share groups get no records of .*); run lockstep verify$`),
	older(TransactionStuck, `a transaction of "`),
	older(ClockWrong, `((?:its clock is|no majority of the clocks agrees).*?): set the clock`),
	older(CertificateExpired, `(the certificate "(?:[^"\\]|\\.)*" of \S+ expired on .*? UTC)`),
	older(CertificateExpires, `(the certificate "(?:[^"\\]|\\.)*" of \S+ expires on .*? UTC)`),
	older(ACLsUnconfirmed, `(it authorizes no request [^:]*)`),
	older(AccessRefused, `(it serves no client, because it cannot read .*): make Lockstep's user`),
	older(AccessRefused, `(its broker refuses to create or delete .*); make Lockstep's user`),
	older(AccessRefused, `its broker (?:refuses|does not accept) SCRAM users`).withNext("compare the brokers' releases, and upgrade that broker or exchange it"),
	older(AuthorizerMissing, `(its broker does not accept ACLs[^:]*)`),
	older(AccessDiffers, `(its broker lacks .*); `),
	older(AccessDiffers, `(scram.key_file lacks .*); `).withNext("add the keys of another node's file and restart this one, or set their passwords again"),
	older(HostACLs, `(its broker sees every client .*); replace them`),
	older(SavedRecords, `(\d+ records that no broker has are saved [^:]*|its broker has \d+ records that no other [^:]*)`),
	older(SavedRecords, `(it cannot read \d+ folders of saved records)`),
	older(LogGrowing, `(its raft log has reached raft.log_limit_bytes[^;]*)`),
	older(FilesDenied, `its broker may not write `),
	older(LogOutputBlocked, `(the output of its log [^:]*)`),
	older(LogTooOld, `its Raft logs have records that are older`),
	older(RecoveredNodeRefused, `(refused a recovered node [^:]*)`),
	older(Restoring, `(clients wait for \d+ topics that .lockstep adopt. lists as unfinished.*): restore it again`).withNext("restore them again"),
	older(TakingOver, `clients wait |no topic is created before`),
	older(Unadopted, `((?:\d+ topics from before lockstep|brokers hold \d+ topics) [^:]*)`),
	older(LimitNear, `(the replicated state takes .*): raise `).withNext("raise limits.memory_budget on all nodes"),
	older(LimitNear, `((?:consumer groups take|the state of Raft group \d+ takes|a share group was refused).*): delete `).
		withNext("ask the owners which topics and groups are unused, and delete those"),
	older(LimitNear, `((?:a group was refused|the members of all groups).*): raise `).withNext("raise limits.memory_budget on all nodes"),
	older(LimitNear, `transactional ids are forgotten|batches above \d+ bytes`),
	older(TopicDefaults, `((?:its broker refuses defaults|topics keep their earlier|no broker tells its) .*): `),
}

// olderStatus are the messages that an older node generates for a status request. If a message names nodes, it is about the first.
var olderStatus = []olderMessage{
	older(NodeDown, `node \d+ is unreachable`),
	older(NodeStopping, `node \d+ is stopping`),
	older(NodeAwaited, `(node \d+ has not joined[^:]*)`),
	older(BrokerUnusable, `the broker of node \d+ is down`),
	older(ReplicaIncomplete, `node \d+ (?:quarantines|has not caught up|has no complete replica)|topic \S+ is incomplete on node`),
	older(Excused, `node \d+ is excused`),
	older(KeyConflict, `(the brokers differ in the last values of keys[^;]*)`),
	older(NotFollowing, `node \d+ does not follow`),
	older(Lagging, `the broker of node \d+ (?:is slow|lags)|the witness, node \d+, lags`),
	older(NoLeader, `group \d+ has no leader`),
	older(PartitionsOffline, `\d+ partitions have no leader that can serve them`),
	older(SingleBroker, `(one copy: there is only one broker[^:]*)`),
	older(OneCopy, `one copy: `),
	older(LinkCut, `(node \d+ does not hear node [^:]*)`),
	older(BrokerStuck, `node \d+ cannot open or connect`),
	older(SharedBroker, `(nodes \d+ and \d+ have the same broker[^:]*)`),
	older(EarlierCluster, `(the broker of node \d+ holds \d+ topics that an earlier lockstep cluster wrote[^:]*)`),
	older(AuthorizerMissing, `(node \d+ serves no client, because the cluster requires [^:]*|clients may do everything through node [^:]*)`),
	older(AuthorizerChanging, `(an authorizer is being added|the authorizer is being removed)`),
	older(Drained, `(node \d+ is drained[^:]*)`),
	older(ProducersRefused, `(producers are refused.*?)(?:; (?:delete a topic|add space).*)?$`),
	older(CopiesWait, `(copies onto the broker of node .*); delete a topic`),
	older(DisksFilling, `(\d+ of \d+ disks .*?)(?:; (?:delete a topic|add space).*)?$`),
	older(ProducersSlowed, `(node \d+ slows producers[^;]*|producers of \d+ partitions of Raft group [^;]*)`),
	older(LogGrowing, `(the Raft logs keep what the broker of node [^;]*)`),
	older(SpoolFails, `(node \d+ cannot write its spool.*); check the disk`),
	older(SpoolFilling, `node \d+ copies partitions of Raft group`),
	older(FlushFails, `(node \d+ cannot flush [^:]*)`),
	older(ScrubOverdue, `(node \d+ has a partition that its scrub [^:]*)`),
	older(SlowCopies, `node \d+ copies by Produce`),
	older(OldRelease, `this build serves no consumer groups`),
	older(RecoveredTransaction, `after the recovery `),
	older(SettingsDiffer, `(\S+ differs \(.*\)): give every node`),
	older(Restoring, `(the backup is being restored by node [^;]*; it stands still), and lockstep restore --cancel removes it(: .*)`).
		withNext("fix the reported cause, and the restore continues by itself"),
	older(Restoring, `the backup is being restored by node `),
	older(BackupFailing, `the backup has (?:had no complete point|no new complete point|a full copy that has come no closer)`),
	older(BackupDamaged, `the backup (?:is damaged|lacks)`),
	older(BackupUnverified, `the backup (?:cannot be read back|has not been read back)`),
	older(BackupNode, `the backup is (?:out of the reach|encrypted with different keys)`),
	older(BackupStore, `the backup `),
}

const twoClusters = "there are two clusters with one cluster.id"

var (
	olderOwnPrefix = regexp.MustCompile(`^node (\d+): `)
	olderNode      = regexp.MustCompile(`\bnode (\d+)`)

	olderStandstill = regexp.MustCompile(`^Raft group \d+ has stood still `)
	olderOutdated   = regexp.MustCompile(`^node \d+ runs a build that is too old `)
)

// OfOlderNode converts a message that an older node announces about itself. level is the level of the list that contained it.
func OfOlderNode(message string, level Level) Finding {
	f := classify(olderOwn, message, level)
	if level == Clients && (f.Kind == Other || f.Kind == LimitNear) {
		reached := New(LimitReached, "%s", f.What)
		if f.Kind == LimitNear {
			reached.Next = f.Next
		}
		return reached
	}
	return f
}

// OfOlderStatus reads the lists of messages in the status of an older node. limits are those of problems that only concern clients.
func OfOlderStatus(problems, limits, warnings []string) (all []Finding) {
	for _, message := range problems {
		level := Problem
		if slices.Contains(limits, message) {
			level = Clients
		}
		all = append(all, ofOlderMessage(message, level))
	}
	for _, message := range warnings {
		all = append(all, ofOlderMessage(message, Warning))
	}
	return all
}

func ofOlderMessage(message string, level Level) Finding {
	if m := olderOwnPrefix.FindStringSubmatch(message); m != nil {
		said := message[len(m[0]):]
		f := OfOlderNode(said, level)
		if kind := OfOlderProblem(said); f.Kind == Other && kind != NotVoting && kind != "" {
			f = New(kind, "%s", said)
		}
		f.What = m[0] + f.What
		return f.At(nodeID(m[1]))
	}

	f := classify(olderStatus, message, level)
	if m := olderNode.FindStringSubmatch(f.What); m != nil {
		f = f.At(nodeID(m[1]))
	}

	switch f.Kind {
	case NodeDown: // scripts search the tables for the word unreachable
		return New(NodeDown, "node %d is down", f.Node).At(f.Node)
	case BrokerUnusable:
		return New(OfOlderBrokerError(message), "%s", message).At(f.Node)
	case Drained: // an older node does not report whether an exchange has drained it
		return f.WithNext(UndrainUnlessExchanged, f.Node)
	default:
		return f
	}
}

// classify converts a message to a finding. The finding keeps the level of the message's list, unless the kind now has a milder
// level that never blocks maintenance.
func classify(known []olderMessage, message string, level Level) Finding {
	for _, k := range known {
		m := k.pattern.FindStringSubmatch(message)
		if m == nil {
			continue
		}

		f := New(k.kind, "%s", cmp.Or(strings.Join(m[1:], ""), message))
		f.Next = cmp.Or(k.next, f.Next)
		if k.kind == DeadLettersStuck || f.Level == Clients {
			return f
		}
		return f.As(level)
	}
	return New(Other, "%s", message).As(level)
}

func nodeID(digits string) int32 {
	id, err := strconv.ParseInt(digits, 10, 32)
	if err != nil {
		return 0
	}
	return int32(id)
}

// OfOlderProblem classifies an older node's explanation of why a node does not take part in the cluster.
func OfOlderProblem(reason string) Kind {
	switch {
	case reason == "":
		return ""
	case strings.Contains(reason, twoClusters):
		return TwoClusters
	case strings.HasPrefix(reason, "joining: "):
		return NodeJoining
	case strings.HasPrefix(reason, "not in the catalog yet"):
		return NodeUnavailable
	case olderStandstill.MatchString(reason):
		return StandsStill
	case olderOutdated.MatchString(reason):
		return OldRelease
	case strings.Contains(reason, "members replace"):
		return WrongDataDir
	}
	return NotVoting
}

// OfOlderJoinProblem classifies why an older member refuses a joining node: the member knows another incarnation of that node, or
// does not know the node at all.
func OfOlderJoinProblem(reason string) (knowsOther, knowsNone bool) {
	return strings.Contains(reason, " is registered: its data_dir is new"), strings.HasSuffix(reason, "not registered yet")
}

// OfOlderRefusal returns the kind of an error response from an older node's admin port, "" if it has none.
func OfOlderRefusal(message string) Kind {
	if strings.Contains(message, twoClusters) {
		return TwoClusters
	}
	return ""
}

// OfOlderBrokerError classifies an older node's explanation of why its broker is down.
func OfOlderBrokerError(reason string) Kind {
	switch {
	case strings.Contains(reason, "connection refused"):
		return BrokerDown
	case strings.Contains(reason, "i/o timeout"), strings.Contains(reason, "deadline exceeded"):
		return BrokerHangs
	}
	return BrokerUnusable
}

// IsOlderRepairStep reports whether the reason why a partition is stuck is only a step of its repair. Releases up to 1.2.0 announce
// those too.
func IsOlderRepairStep(reason string) bool { return strings.HasSuffix(reason, ": reconnect") }
