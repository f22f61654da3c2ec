package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"lockstep/configs"
	"lockstep/fsm"
	"lockstep/internal/backup"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/restore"
	"lockstep/internal/backup/store"
	"lockstep/internal/broker"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/diskspace"
	"lockstep/internal/requests"
	"lockstep/internal/security/aclsync"
	"lockstep/internal/sys/lifecycle"
	"lockstep/proxy/topicsettings"
	"lockstep/transport"
	"lockstep/transport/peercall"
)

// safeguards combines backup, restore, saved records and the disk guard. Replication does not protect against an operator's mistake or a
// full disk: it repeats both on every node. It implements admin.Backups.
type safeguards struct {
	*restore.Restorer
	n        *Node
	live     *backup.Live
	archive  *archive.Archive // nil without backup.to
	uploader *backup.Uploader // likewise
	disk     *diskspace.Guard
	saved    savedRecords
}

func (n *Node) newSafeguards() (s *safeguards, err error) {
	cfg := n.cfg
	self := n.cfg.Node.ID
	m := n.parts.Monitor
	s = &safeguards{n: n, live: &backup.Live{Self: self, ClusterID: cfg.Cluster.ID, Node: n.raft, Monitor: m, Views: n.parts.Publisher, Requests: n.parts.Requests,
		Defaults: n.topicDefaults, ReadStretch: n.readStretch, SharePartitions: n.parts.SharePartitions, Excludes: cfg.Backup.Excludes}}
	s.saved = n.newSavedRecords()
	s.live.Serve()
	backupNowCall.Handle(n.raft, s.nowHere)
	s.disk = diskspace.New(diskspace.Config{Reserve: cfg.Disk.ReserveOf, DataDirReserve: cfg.Disk.DataDirReserveOf, DataDir: cfg.DataDir, LogDirs: cfg.Broker.LogDirs,
		BrokerDisks: n.broker.disks, TopicSizes: n.broker.space.TopicSizes, PendingBytes: m.PendingBytes, Logger: n.log.Named("disk")})
	if cfg.Backup.To != "" {
		s.openBackup()
	}
	s.Restorer, err = restore.New(restore.Config{Self: self, DataDir: cfg.DataDir, Archive: s.archive, Target: s.restoreTarget, Adopter: n.parts.Adopter,
		Segments: n.replicas.segments, Broker: n.broker, Access: restoredAccess{n.parts.Requests, n}, FreeSpace: s.freeSpace, HasFullReplica: m.HasCompleteReplica,
		InUse: restoredInUse{n.parts.Requests, s}, ReserveSpace: n.admitRestored, Gate: n.throttle.Writes, Logger: n.log.Named("restore")})
	return s, err
}

// openBackup never fails, because clients must be served without the backup. The uploader then reports the cause.
func (s *safeguards) openBackup() {
	cfg := s.n.cfg.Backup
	log := s.n.log.Named("backup")
	isDirectory := !strings.HasPrefix(cfg.To, configs.S3Scheme)

	err := s.n.cfg.ValidateBackup()
	if err == nil {
		s.archive, err = archive.New(cfg)
	}
	if err != nil {
		err = fmt.Errorf("%w; correct that and restart the node, or run sudo lockstep backup enable", s.n.cfg.Redact(err))
		log.Error("the backup is not running", "error", err)
		s.archive = archive.Unusable(err)
		cfg = configs.Default().Backup
		if s.n.cfg.Backup.Interval == 0 {
			cfg.Interval = 0
		}
	} else if isDirectory {
		s.archive.Store = store.NewLimitedDirectory(cfg.To, s.disk.BackupSpare)
	}

	s.uploader = backup.New(backup.Config{Self: s.n.cfg.Node.ID, Interval: cfg.Interval, Keep: cfg.Keep, StoreID: store.ID(s.n.cfg.Backup),
		IsDirectory: isDirectory, Exclude: cfg.Exclude, BytesPerSecond: int64(cfg.BytesPerSecond), Reports: s.n.parts.Monitor.BackupReports,
		Logger: log}, s.archive, s.live)
}

func (s *safeguards) addTo(stack *lifecycle.Stack) {
	stack.Go(s.disk.Run)
	stack.Add(s.Restorer)
	if s.uploader != nil {
		stack.Go(s.uploader.Run)
	}
}

// awaitRoom implements repair.CopyConfig.Room. It resolves n.safe on each call, because the applier is created before it.
func (n *Node) awaitRoom(ctx context.Context, bytes int64, show func(why string)) error {
	return n.safe.disk.Take(ctx, bytes, show)
}

// announce adds the disk, restore and backup reports to the status that the node broadcasts to its peers.
func (s *safeguards) announce(a *announce.Announcement) {
	s.saved.announce(a)
	a.Disk = s.disk.Report()
	a.Restore = s.Report()
	if s.uploader != nil {
		a.Backup = new(s.uploader.Report())
	}
}

func (s *safeguards) restoreTarget() restore.Target {
	now, _ := s.live.Now()
	return restore.Target{Folder: s.live.Folder(), Defaults: s.n.topicDefaults(), Now: now, SpoolBytes: s.n.spoolLimit(0),
		Segments: s.n.segmentsReport().Expected(), CopySegments: s.n.othersWriteSegments(),
		HasOtherBrokers: len(s.n.brokerNodes()) > 1, CopyRate: int64(s.n.cfg.Recovery.CopyBytesPerSecond),
		MayAllowEveryone: s.mayAllowEveryone()}
}

// mayAllowEveryone is false only if no broker has allow.everyone.if.no.acl.found in its file, or had it when it was last seen.
// Kafka hides the setting's value.
func (s *safeguards) mayAllowEveryone() bool {
	for _, id := range s.n.brokerNodes() {
		a := s.n.parts.Monitor.LastKnown(id)
		if a == nil || a.Broker.AuthorizerSettings == nil || a.Broker.AuthorizerSettings[keyAllowEveryone] {
			return true
		}
	}
	return false
}

func (s *safeguards) freeSpace(excludeSelf bool) restore.FreeSpace {
	least := restore.FreeSpace{Bytes: -1}
	for id, d := range s.n.parts.Monitor.Disks() {
		if spare := d.Spare; spare != nil && (!excludeSelf || id != s.n.cfg.Node.ID) && (least.Bytes < 0 || *spare < least.Bytes) {
			least = restore.FreeSpace{Node: id, Bytes: *spare}
		}
	}
	return least
}

// topicDefaults returns the configs of a topic that sets none, nil while they are unknown.
func (n *Node) topicDefaults() map[string]string {
	e := topicsettings.Effective{Brokers: brokerSettings{defaults: n.topics}, MaxMessageBytes: int(n.cfg.Topics.MaxMessageBytes)}
	if !e.DefaultsKnown() {
		return nil
	}
	return e.Defaults()
}

// Now takes a backup point on the uploader, the one node that writes the backup.
func (s *safeguards) Now(ctx context.Context, full bool) (backup.NowResult, error) {
	switch id := announce.Uploader(s.n.parts.Monitor.BackupReports()); id {
	case 0:
		return backup.NowResult{}, errors.New("no node that is up, with its broker, has backup.to and a backup.interval: see docs/operating/backup.md")
	case s.n.cfg.Node.ID:
		return s.nowHere(ctx, full)
	default:
		return backupNowCall.Ask(ctx, s.n.raft, id, full)
	}
}

var backupNowCall = peercall.NewMethod[bool, backup.NowResult](transport.MethodBackupNow, "a request for a backup point")

func (s *safeguards) nowHere(ctx context.Context, full bool) (backup.NowResult, error) {
	if err := s.hasStore(); err != nil {
		return backup.NowResult{}, err
	}
	return s.uploader.BackUpNow(ctx, full)
}

func (s *safeguards) hasStore() error {
	if s.archive != nil {
		return nil
	}
	if ids := slices.Sorted(maps.Keys(s.n.parts.Monitor.BackupReports())); len(ids) > 0 {
		return fmt.Errorf("node %d has no backup.to: run the command at node %d, or name that node with --admin", s.n.cfg.Node.ID, ids[0])
	}
	return errors.New("no node that is up has backup.to: start the node that has it, or turn the backup on with sudo lockstep backup enable")
}

// List describes the backup store.
func (s *safeguards) List(ctx context.Context, topic, cluster string) (*archive.Report, error) {
	if err := s.hasStore(); err != nil {
		return nil, err
	}
	return s.archive.Describe(ctx, topic, cluster, s.live.Folder())
}

// Plan returns what a restore would do, without executing it.
func (s *safeguards) Plan(ctx context.Context, o restore.Request) (*restore.Plan, error) {
	if err := s.hasStore(); err != nil {
		return nil, err
	}
	return s.Restorer.Plan(ctx, o)
}

// restoredInUse implements restore.InUse.
type restoredInUse struct {
	*requests.Requests
	s *safeguards
}

func (u restoredInUse) MayDeleteTopics(ctx context.Context) (bool, error) {
	return u.s.n.topics.MayDeleteTopics(ctx)
}

func (u restoredInUse) LogEnds(ctx context.Context) (map[fsm.TP]int64, error) {
	logs, err := u.s.live.Logs(ctx)
	ends := make(map[fsm.TP]int64, len(logs))
	for tp, log := range logs {
		ends[tp] = log.End
	}
	return ends, err
}

func (u restoredInUse) TakePoint(ctx context.Context, topic string) (string, error) {
	if u.s.n.cfg.Backup.Excludes(topic) {
		return "", errors.New("backup.exclude leaves it out")
	}
	taken, err := u.s.Now(ctx, false)
	return taken.Point, err
}

// restoredAccess implements restore.Access.
type restoredAccess struct {
	*requests.Requests
	n *Node
}

func (a restoredAccess) CheckDecryptable(u fsm.EncryptedUser) error {
	return a.n.access.CheckDecryptable(u)
}

func (a restoredAccess) ReadDirectRules(ctx context.Context) (aclsync.DirectRules, error) {
	return a.n.access.ReadDirectRules(ctx)
}

func (a restoredAccess) ReadCatalog(ctx context.Context, read func(*fsm.Catalog)) error {
	err := a.CatalogCurrent(ctx)
	if err == nil {
		a.n.raft.Catalog().Read(func(g *fsm.Group) { read(g.Catalog) })
	}
	return err
}

// NewAppender implements restore.Broker.
func (b *localBroker) NewAppender() *broker.Appender {
	a := broker.NewAppender(b.cfg)
	if p := b.profile.Get(); p != nil {
		a.SetMode(p.AppendMode)
	} else { // serial appends are safe with every broker
		a.SetMode(broker.Serial)
	}
	return a
}

// disks returns the broker's disk usage. It sends the request only if supported: some brokers disconnect on unknown APIs.
func (b *localBroker) disks(ctx context.Context) (all []diskspace.Disk, err error) {
	if !b.health.State().Up {
		return nil, diskspace.ErrBrokerDown
	}
	if !broker.TellsDisks(b.features.apis.Get()) {
		return nil, nil
	}
	disks, err := b.space.Disks(ctx)
	for _, d := range disks {
		all = append(all, diskspace.Disk(d))
	}
	return all, err
}
