package nextsteps

import (
	"slices"
	"strings"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/diskspace"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/raft/raftnode/diskguard"
	"lockstep/internal/sys/finding"
	"lockstep/internal/testkit/clustertest"
)

const addSpace = "add space"

var ofDisks = []scenario{
	// The slow disk stays slow, so only the move ends the finding.
	{kind: finding.DiskSlow, fault: paceDisk(diskguard.Pace{Usual: 150 * time.Millisecond}), steps: []step{
		skip("find out what else uses that disk, or "),
		by("move data_dir to a faster one", moveDataDir),
	}, witnessSteps: slices.Concat([]step{
		skip("find out what else uses that disk; to give the witness a faster one, ")}, replaceWitness)},

	{kind: finding.DiskStalls, fault: paceDisk(diskguard.Pace{Waiting: 2 * time.Second}), steps: []step{
		by("check that disk, the machine's kernel log, and what else uses the disk, such as a snapshot or a backup", paceDisk(diskguard.Pace{}))}},

	{kind: finding.DiskFull, symptoms: []finding.Kind{finding.DisksFilling}, fault: func(s *site) { s.report(fullDisk) }, steps: []step{
		by(addSpace, endReport),
		skip(", and do not remove files of Kafka or Lockstep by hand")}},

	{kind: finding.DiskFull, name: "and a copy waits", only: besideWitness, symptoms: []finding.Kind{finding.ProducersRefused, finding.CopiesWait},
		fault: func(s *site) {
			s.report(func(a *announce.Announcement) {
				a.Disk = &diskspace.Report{Low: true, CopiesWait: true}
				a.Recovery = &announce.RecoveryReport{Copy: new(announce.CopyReport)}
			})
		}, steps: []step{
			by(addSpace, endReport),
			skip(", and do not remove files of Kafka or Lockstep by hand")}},

	{kind: finding.ProducersSlowed, only: besideWitness, settings: func(s *site) { s.LogLimit = clustertest.Groups << 20 }, fault: func(s *site) {
		flush(s)
		stop(s)
		s.write("while it is away")
		s.offer(2 << 20)
	}, steps: []step{by(bringItBack, startAndFlush)}},

	{kind: finding.LogTooOld, settings: func(s *site) {
		for _, m := range s.machines {
			m.raft = func(c *raftnode.Config) { c.Retention.LogMaxAge, c.Appends.Entries = 12*time.Second, 2 }
		}
	}, fault: func(s *site) {
		s.setBroker(2, announce.BrokerReport{Fault: finding.BrokerDown})
		s.write("old")
	}, steps: []step{
		by("start every broker", func(s *site) { s.setBroker(2, announce.BrokerReport{Up: true}) }),
		by(", and let it catch up", func(s *site) {
			for range 12 {
				flush(s)
			}
		})}},
}

func paceDisk(pace diskguard.Pace) func(*site) {
	return func(s *site) { s.machine().slowDisk.Set(slowDisk{s.machine().dataDir, pace}) }
}

func fullDisk(a *announce.Announcement) {
	a.Disk = &diskspace.Report{Low: true, InDataDir: a.IsWitness()}
}

// offer gives partition 1 records, and does not wait for them.
func (s *site) offer(bytes int) {
	const batchBytes = 64 << 10
	group := clustertest.TopicGroup(s.topic, 1)
	command := fsm.AppendCommand(fsm.TP{Topic: s.topic.ID, Partition: 1}, clustertest.Batch(-1, -1, strings.Repeat("x", batchBytes)))
	leader := s.LeaderOf(group).Node.Group(group)
	for range bytes / batchBytes {
		leader.Propose(command, func(fsm.Result, error) {})
	}
}
