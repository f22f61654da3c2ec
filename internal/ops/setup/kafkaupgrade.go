package setup

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

var startScript = regexp.MustCompile(`[\s="'][-@:+!]*(/[A-Za-z0-9_./+-]*)/bin/kafka-server-start\.sh\b`)

// UpgradeKafka makes the installed broker's unit start o.NewBroker.Kafka, and returns what it did. It needs no folder.
func UpgradeKafka(config string, o InstallOptions) (string, error) {
	cfg, dir, err := loadInstalled(config)
	if err != nil {
		return "", err
	}

	in := &installer{InstallOptions: o, cfg: cfg, dir: dir}
	if err := in.checkNewBroker(); err != nil {
		return "", err
	}

	u, err := in.installedUnit()
	if err != nil {
		return "", err
	}
	if u == nil {
		return "", fmt.Errorf("init install has made no broker with the unit %s here, so nothing is changed: name its --unit; "+
			"name the node's folder to prepare a new broker; or upgrade a broker of your own as docs/operating/reboot.md says", in.NewBroker.Unit)
	}
	return in.upgradeKafka(u)
}

// brokerProperties is the file of the broker that Install prepares.
func (in *installer) brokerProperties() string {
	return filepath.Join(in.dir, in.NewBroker.Unit+".properties")
}

// installedUnit returns the unit of a broker that Install has prepared earlier, nil if there is none.
func (in *installer) installedUnit() (*unit, error) {
	u, err := readUnit(in.root(), in.NewBroker.Unit)
	if u == nil || !bytes.Contains(u.files[0].text, []byte(in.brokerProperties())) {
		return nil, err
	}
	return u, nil
}

// toUpgrade returns the unit of an installed broker that keeps its storage and only gets another Kafka, or nil.
func (in *installer) toUpgrade(logDirIsChosen bool) (*unit, error) {
	if in.NewBroker.Kafka == "" || in.BrokerFile != "" || in.Join || !in.installed() {
		return nil, nil
	}

	dirs := dirsIn(in.brokerProperties())
	formatted := slices.ContainsFunc(dirs, func(dir string) bool { return exists(filepath.Join(dir, metaFile)) })
	if !formatted || logDirIsChosen && !slices.Contains(dirs, in.NewBroker.LogDir) {
		return nil, nil
	}

	u, err := in.installedUnit()
	if u == nil || u.kafka() == "" || u.kafka() == in.NewBroker.Kafka {
		return nil, err
	}
	return u, nil
}

// kafka returns the directory of the Kafka that a unit starts, "" if its command does not show it.
func (u *unit) kafka() string {
	if m := startScript.FindStringSubmatch(u.setting("ExecStart").line); m != nil {
		return m[1]
	}
	return ""
}

// upgradeKafka changes only the unit, even with Force: the broker's file may have gained an authorizer, or other directories.
func (in *installer) upgradeKafka(u *unit) (string, error) {
	b := in.NewBroker
	if err := checkRelease(b.Kafka); err != nil {
		return "", err
	}
	if err := in.planKafka(u); err != nil {
		return "", err
	}
	if in.Folder != "" {
		in.completeUnit(u)
		in.notes = append(in.notes, "Only the unit is changed. To install the files of "+in.Folder+" too, repeat the command.")
	}
	if err := tryKafka(b.Kafka, u.setting("User").value()); err != nil {
		return "", err
	}
	if err := apply(in.changes, 0o755); err != nil {
		return "", fmt.Errorf("nothing is changed: %w", err)
	}

	w := new(page)
	program := programFor(filepath.Join(in.dir, configFile))
	for _, c := range in.changes {
		w.line("wrote %s", shellWord(c.path))
	}
	if u.kafka() == b.Kafka {
		w.line("%s starts the Kafka in %s already.", b.Unit, b.Kafka)
	} else {
		w.line("%s now starts the Kafka in %s, instead of the one in %s. The broker's settings and records stay "+
			"as they are.", b.Unit, b.Kafka, u.kafka())
	}

	if in.isOnlyNode() {
		w.head("Nothing is restarted yet. raft.peers lists no other node, so clients will wait while the broker restarts. Next:")
		w.command("systemctl daemon-reload")
		w.command("systemctl restart %s", b.Unit)
	} else {
		w.head("Nothing is restarted yet. Next, if this broker is in service, on one machine at a time:")
		w.command("systemctl daemon-reload")
		w.command("%s drain %d && systemctl restart %s", program, in.cfg.Node.ID, b.Unit)
		w.command("%s undrain %d", program, in.cfg.Node.ID)
	}
	w.command("%s status --wait 10m", program)
	w.notes(in.notes)
	return w.String(), nil
}

// completeUnit plans the step for loaded files, which a unit of an earlier release lacks, for the broker as it is now.
func (in *installer) completeUnit(u *unit) {
	dirs := dirsIn(in.brokerProperties())
	user := u.setting("User").value()
	if len(dirs) == 1 && plainPath.MatchString(dirs[0]) && plainPath.MatchString(user) {
		in.NewBroker.LogDir = dirs[0]
		in.NewBroker.User = user
		in.placeHandOver()
	}
}

// planKafka plans that the unit's command names the new directory. The rest of the unit is the operator's.
func (in *installer) planKafka(u *unit) error {
	start := u.setting("ExecStart")
	old := u.kafka()
	now := in.NewBroker.Kafka
	if old == now {
		return nil
	}
	if old == "" || !strings.HasPrefix(start.file.path, filepath.Dir(in.unitFile())+"/") {
		return fmt.Errorf("the command in %s is not one that init install has written, so nothing is changed: make its ExecStart start %s/bin/kafka-server-start.sh, "+
			"and run systemctl daemon-reload", cmp.Or(start.file.path, u.files[0].path), now)
	}

	at := startScript.FindStringSubmatchIndex(start.line)
	text := slices.Concat(start.file.text[:start.at+at[2]], []byte(now), start.file.text[start.at+at[3]:])
	replace, err := replacing(start.file.path, text)
	if replace == nil {
		return errors.Join(err, fmt.Errorf("%s cannot be replaced, so nothing is changed: run this again as root", start.file.path))
	}
	in.changes = append(in.changes, replace[1]) // the same command goes back, so a copy is of no use

	for _, f := range u.files {
		if f.path == start.file.path {
			f.text = text
		}
		if bytes.Contains(f.text, []byte(old+"/")) {
			in.notes = append(in.notes, fmt.Sprintf("%s still names %s. Correct that before you delete the directory.", shellWord(f.path), old))
		}
	}
	return nil
}

// tryKafka runs a tool as the broker's user, so that a wrong Java or mode shows while the broker still runs.
func tryKafka(kafka, user string) error {
	work, err := os.MkdirTemp("", "lockstep-try-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(work) }() // it has only the tool's log

	if user == strconv.Itoa(os.Geteuid()) {
		user = ""
	}
	return runTool(work, lookUpAccount(user), storageTool(kafka), []string{"random-uuid"})
}
