package nextsteps

import "lockstep/internal/sys/finding"

const (
	needsBackup   = "the simulated nodes have no backup"
	needsApplier  = "it comes from the applier's work on a real log, which a fake replaces"
	needsFiles    = "it is about the files of a real broker"
	needsTLS      = "the simulated nodes have no certificates"
	needsACLs     = "the simulated nodes copy no ACLs or users to their brokers"
	needsFloating = "it needs network interfaces"
)

// notShown are the kinds that no scenario shows, each with the reason.
var notShown = map[finding.Kind]string{
	finding.BackupFailing:    needsBackup,
	finding.BackupDamaged:    needsBackup,
	finding.BackupUnverified: needsBackup,
	finding.BackupStore:      needsBackup,
	finding.BackupNode:       needsBackup,
	finding.Restoring:        needsBackup,

	finding.KeyConflict:  needsApplier,
	finding.SavedRecords: needsApplier,
	finding.ScrubOverdue: needsApplier,
	finding.SpoolFilling: needsApplier,
	finding.SpoolFails:   needsApplier,
	finding.QueueStuck:   needsApplier,

	finding.SlowCopies:     needsFiles,
	finding.FlushFails:     needsFiles,
	finding.FilesDenied:    needsFiles,
	finding.FilesUnchecked: needsFiles,

	finding.CertificateRefused: needsTLS,
	finding.CertificateExpired: needsTLS,
	finding.CertificateExpires: needsTLS,

	finding.RevocationListOutdated:   needsTLS,
	finding.IssuedCertificateRefused: needsTLS,

	finding.ACLsUnconfirmed: needsACLs,
	finding.AccessRefused:   needsACLs,
	finding.AccessDiffers:   needsACLs,
	finding.HostACLs:        needsACLs,

	finding.AddressNotHeld: needsFloating,
	finding.CannotStandIn:  needsFloating,

	finding.DataDirMoved:     "TestMovedDataDirHoldsItsNodeUntilItIsBack of cmd/lockstep does its step with whole nodes and a witness",
	finding.DataDirDeleted:   "TestOlderCopyInPlaceOfDataDir of cmd/lockstep does its step with whole nodes and a witness",
	finding.DataDirRewritten: "TestDeletedDataDirsLoseNothing of cmd/lockstep does its step with whole nodes and a witness",
	finding.CannotRestart:    "TestMissingKeyForbidsARestart of cmd/lockstep does its step with whole nodes and a witness",
	finding.LeaderUnreached:  "TestLeaderThatNoClientReachesIsNamed of cmd/lockstep does its step with a real client; a witness has none",

	finding.Excused:              "it takes three brokers and a witness, and the simulated cluster has three nodes",
	finding.DeadLettersStuck:     "the fake brokers have no records that a share group could read",
	finding.DeletedNames:         "it takes 800 deleted topics, which is too slow for every run",
	finding.RecoveredNodeRefused: "it stays for ten minutes after its step, which is too slow for every run",
	finding.RecoveredTransaction: "it records what lockstep recover has done, and its step is to tell people",
	finding.BrokerCannotGoAlone:  "the simulated nodes write no offsets to their brokers",
	finding.Leaving:              "lockstep leave hands the cluster's state to a real broker",
	finding.Exchanging:           "lockstep exchange works on two real brokers",
	finding.TopicDefaults:        "the fake brokers have no configs",
	finding.ProtectionAdded:      "the fake brokers have no configs",
	finding.ProtectionIgnored:    "the fake brokers have no configs",
	finding.LogOutputBlocked:     "the simulated nodes write their logs to no output",
	finding.OldRelease:           "it needs a binary from before 1.0.0",
	finding.Other:                "only a newer release sends a kind that this one does not know",
}

const (
	hasNoBroker  = "a witness has no broker"
	leadsNothing = "a witness serves no client, and gives up leadership at once"
)

// notOnAWitness are the kinds whose scenarios never run on a witness, each with the reason.
var notOnAWitness = map[finding.Kind]string{
	finding.BrokerDown:            hasNoBroker,
	finding.BrokerHangs:           hasNoBroker,
	finding.BrokerUnusable:        hasNoBroker,
	finding.BrokerStuck:           hasNoBroker,
	finding.BatchRefused:          hasNoBroker,
	finding.SharedBroker:          hasNoBroker,
	finding.BrokerSlow:            hasNoBroker,
	finding.BadReplica:            hasNoBroker,
	finding.DirectWrite:           hasNoBroker,
	finding.Copying:               hasNoBroker,
	finding.CatchingUp:            hasNoBroker,
	finding.ReplicaIncomplete:     hasNoBroker,
	finding.NoCompleteReplica:     hasNoBroker,
	finding.OneCopy:               hasNoBroker,
	finding.SingleBroker:          hasNoBroker,
	finding.LogGrowing:            hasNoBroker,
	finding.ProducersSlowed:       hasNoBroker,
	finding.ProducersRefused:      hasNoBroker,
	finding.CopiesWait:            hasNoBroker,
	finding.Unadopted:             hasNoBroker,
	finding.EarlierCluster:        hasNoBroker,
	finding.TakingOver:            hasNoBroker,
	finding.AuthorizerMissing:     hasNoBroker,
	finding.AuthorizerChanging:    hasNoBroker,
	finding.AuthorizersDiffer:     hasNoBroker,
	finding.TransactionsThrottled: hasNoBroker,

	finding.WrongAddress:     leadsNothing,
	finding.KeepsFailing:     leadsNothing,
	finding.Drained:          leadsNothing,
	finding.TransactionStuck: leadsNothing,

	finding.TwoClusters: "a witness cannot start a cluster alone",
	finding.StandsStill: "the test can block the main loop only of a leader",
}
