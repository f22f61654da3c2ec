package migrate

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"lockstep/internal/broker"
	"lockstep/internal/cluster/diskspace"
	"lockstep/internal/ops/cutoff"
	"lockstep/internal/ops/doctor"
	"lockstep/internal/ops/nodeunit"
	"lockstep/internal/ops/setup"
	"lockstep/internal/sys/progress"
)

// checkAgainAfter is the age from which the checks are repeated before the restart, so that the node has little left to read.
const checkAgainAfter = 30 * time.Second

// check examines the machine and the broker, reads the records ahead, and prints what the command will do.
func (m *migration) check(ctx context.Context) (err error) {
	if m.Node == nil {
		return errors.New("the folder of node 1 is not found: run lockstep init first, or name that folder")
	}
	if !hasPort(m.Config.Listeners) {
		return errors.New("no Kafka process listens on the node's ports, so nothing is changed: start the broker, and run the command as root. " +
			"If the broker has restarted with Lockstep's lines already, run systemctl enable --now lockstep")
	}
	if m.Broker, err = m.Broker.complete(m.Config.Listeners); err != nil {
		return err
	}
	if advice := nodeunit.InstallAdvice(ctx, m.Config); advice != "" {
		return fmt.Errorf("nothing is changed, because %s\nThen run this command again", advice)
	}
	if err := checkUnits(append(nodeunit.Names(m.Config), m.Broker.Unit)); err != nil {
		return err
	}
	file, err := setup.OpenBrokerFile(m.Broker.File)
	if err != nil {
		return err
	}
	if _, err := m.Node.Migrated(file); err != nil {
		return err
	}

	m.say("Checking the broker, and reading its records. Clients are not affected.")
	found, err := m.examine(ctx)
	if err != nil {
		return err
	}
	if err := m.Show(slices.DeleteFunc(slices.Clone(found), isFine)); err != nil {
		return err
	}
	if err := m.checkClient(ctx); err != nil {
		return err
	}
	if err := m.checkDisks(ctx); err != nil {
		return err
	}
	if err := m.checkSettings(ctx, file); err != nil {
		return err
	}
	return m.printPlan(file, found)
}

// checkSettings fails if the broker's clients would lose an address or a protection.
func (m *migration) checkSettings(ctx context.Context, file *setup.BrokerFile) (err error) {
	own := broker.NewAdmin(m.access)
	defer func() { err = errors.Join(err, own.Close()) }()

	if err := m.Node.CheckAddresses(ctx, file, own, m.Closing); err != nil {
		return err
	}
	return m.Node.CheckProtections(ctx, file, own)
}

func checkUnits(names []string) error {
	units, err := showUnits(names...)
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(units, func(u unitState) bool { return u.missing }); i >= 0 {
		return fmt.Errorf("systemd has not loaded %s, so nothing is changed: systemctl status %[1]s says whether it is missing or masked", units[i].name)
	}
	return nil
}

// checkDisks notes the broker's directories, and fails if a backup directory has no room for the first copy of its records.
func (m *migration) checkDisks(ctx context.Context) (err error) {
	if m.Broker.LogDirs, err = askLogDirs(ctx, m.access); err != nil {
		return fmt.Errorf("%w; nothing is changed: pass the properties of a super user as --command-config", err)
	}
	if !filepath.IsAbs(m.Config.Backup.To) {
		return nil
	}

	own := broker.NewAdmin(m.access)
	sizes, err := own.TopicSizes(ctx)
	if err = errors.Join(err, own.Close()); err != nil {
		return errors.New(err.Error())
	}
	var total int64
	for _, size := range sizes {
		total += size
	}
	return m.checkBackupRoom(total)
}

func (m *migration) checkBackupRoom(need int64) error {
	dir := m.Config.Backup.To
	disk, err := diskspace.Stat(dir)
	for errors.Is(err, fs.ErrNotExist) && dir != "/" {
		dir = filepath.Dir(dir)
		disk, err = diskspace.Stat(dir)
	}

	room := disk.Free - diskspace.BackupReserves*m.Config.Disk.ReserveOf(disk.Total)
	if err != nil || need <= room { // a file system of unknown size has no reserve
		return nil
	}
	return fmt.Errorf("the backup needs %s for its first copy, and the disk of %s can spare %s, so nothing is changed: add space, or "+
		"run lockstep init again with another backup.to", progress.Bytes(need), m.Config.Backup.To, progress.Bytes(max(room, 0)))
}

func isFine(f doctor.Finding) bool {
	return f.Severity == doctor.OK || f.Check == doctor.OpenFilesCheck
}

func (m *migration) examine(ctx context.Context) ([]doctor.Finding, error) {
	cfg, err := m.Node.ConfigToCheck()
	if err != nil {
		return nil, err
	}

	running := m.Running
	running.DryRun = m.DryRun
	running.WillCutOff = true
	running.CheckCutOff = func(ctx context.Context) error {
		b, err := cutoff.Find(ctx, cfg.Listeners, 0)
		if err == nil {
			b.Close()
		}
		return err
	}
	found, err := running.ExamineBeforeMigration(ctx, cfg, m.access, m.Progress)
	m.checked = time.Now()
	return found, err
}

// checkAgain repeats the checks if the operator took a while to answer. Only errors are news.
func (m *migration) checkAgain(ctx context.Context) error {
	if time.Since(m.checked) < checkAgainAfter {
		return nil
	}

	m.say("Reading the records that were written meanwhile.")
	found, err := m.examine(ctx)
	if err != nil {
		return err
	}
	return m.Show(slices.DeleteFunc(found, func(f doctor.Finding) bool { return f.Severity != doctor.Error }))
}

// checkClient finds out what the client can do now, because no more may be demanded of the node.
func (m *migration) checkClient(ctx context.Context) error {
	if err := m.client.try(ctx); err != nil {
		return fmt.Errorf("%w; nothing is changed: pass the properties of a super user as --command-config", err)
	}
	topics, err := ownConfigs(ctx, m.access)
	if err != nil {
		return err
	}

	if len(topics) > 0 {
		m.client = m.client.reading(ctx, slices.Min(slices.Collect(maps.Keys(topics))))
	} else if marker, exists := m.Config.NewClusterFile(); !exists && len(m.Config.Raft.Peers) > 1 {
		return fmt.Errorf("the broker has no topics, so the node would wait for the other machines, and nothing is changed: create a topic, "+
			"or the empty file %s", marker)
	}
	return nil
}

func (m *migration) printPlan(file *setup.BrokerFile, found []doctor.Finding) error {
	var pause time.Duration
	for _, f := range found {
		pause += f.Pause
	}
	if need := 2 * pause; need > m.Timeout {
		return fmt.Errorf("the node alone will take about %s to start, so the migration could be rolled back after %s, and nothing is changed: pass --timeout %s",
			progress.Span(pause), progress.Span(m.Timeout), (need + m.Timeout).Round(time.Minute))
	}

	for _, note := range m.Node.Notes(file) {
		m.say("Take care: %s", note)
	}
	m.say("\nThe command adds Lockstep's lines to %q, restarts %s, and starts the node on the broker's old port.", file.Path, m.Broker.Unit)
	dependants, err := runningDependants(m.Broker.Unit)
	if err != nil {
		return err
	}
	if dependants != nil {
		m.say("These units restart with the broker: %s.", strings.Join(dependants, ", "))
	}
	m.say("Clients pause for as long as the broker takes to restart, and for about %s more.", progress.Estimate((pause + fixedPause).Seconds()))
	return nil
}

// fixedPause is what the cut-off and the node's first election add to the pause, whatever the broker holds.
const fixedPause = 5 * time.Second
