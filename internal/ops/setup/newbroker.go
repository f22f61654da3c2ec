package setup

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"lockstep/internal/ops/kafkaconf"
	"lockstep/internal/sys/smallfile"
)

// DefaultUnit is the new broker's systemd unit. It is not "kafka", so that it can be installed next to a running broker.
const DefaultUnit = "lockstep-kafka"

// NewBroker are the choices for a broker that Install prepares.
type NewBroker struct {
	Kafka  string // the directory of an unpacked Apache Kafka
	Unit   string // also names its file and its directories
	LogDir string
	User   string // who runs it, and is created if needed; empty: the process's own
}

var (
	unitName   = regexp.MustCompile(`^[a-z_][a-z0-9_-]{0,31}$`)
	plainPath  = regexp.MustCompile(`^[A-Za-z0-9_./+-]+$`)
	clientsJar = regexp.MustCompile(`^kafka-clients-(\d+)\.`)
)

const unitText = `# Written by lockstep init install. Change it with systemctl edit %[1]s.
[Unit]
Description=Apache Kafka behind a Lockstep node
Wants=network-online.target
After=network-online.target
RequiresMountsFor=%[5]s

[Service]
User=%[2]s
Environment=LOG_DIR=/var/log/%[1]s
Environment=KAFKA_LOG4J_OPTS=-Dlog4j2.configurationFile=%[6]s
LogsDirectory=%[1]s
ExecStart=%[3]s/bin/kafka-server-start.sh %[4]s
SuccessExitStatus=143
Restart=on-failure
RestartSec=5s
TimeoutStopSec=5min
LimitNOFILE=1048576
UMask=0022
NoNewPrivileges=yes

[Install]
WantedBy=multi-user.target
`

// root is / unless the cluster was made with --root.
func (in *installer) root() string { return filepath.Dir(filepath.Dir(in.dir)) }

// checkNewBroker fills in defaults and validates the options. Paths must need no quoting, which Kafka's scripts lack.
func (in *installer) checkNewBroker() (err error) {
	b := &in.NewBroker
	if b.Kafka == "" {
		return nil
	}

	b.Unit = cmp.Or(b.Unit, DefaultUnit)
	switch {
	case in.cfg.Node.Witness:
		return errors.New("a witness has no broker: leave out --kafka")
	case IsForCompose(cmp.Or(in.Folder, in.dir)):
		return errors.New("the folder's Compose file has the broker: leave out --kafka")
	case !unitName.MatchString(b.Unit) || b.Unit == "lockstep":
		return fmt.Errorf("--unit %q: write a name such as %s, without .service", b.Unit, DefaultUnit)
	case b.User != "" && !unitName.MatchString(b.User):
		return fmt.Errorf("--user %q: write a name such as kafka", b.User)
	}
	if in.root() != "/" { // with --root, no system user is created
		b.User = ""
	}
	b.LogDir = cmp.Or(b.LogDir, filepath.Join(in.root(), "var/lib", b.Unit))
	for _, path := range []*string{&b.Kafka, &b.LogDir, new(in.dir)} {
		if *path, err = filepath.Abs(*path); err != nil {
			return err
		}
		if !plainPath.MatchString(*path) {
			return fmt.Errorf("%q has a character that Kafka's scripts or systemd would misread: use a path of letters, digits and _./+-", *path)
		}
	}
	if !exists(storageTool(b.Kafka)) || !exists(filepath.Join(b.Kafka, "bin/kafka-server-start.sh")) {
		return fmt.Errorf("--kafka %s: it does not contain bin/kafka-storage.sh or bin/kafka-server-start.sh: name the directory of an "+
			"unpacked Apache Kafka", b.Kafka)
	}
	return nil
}

// planNewBroker plans the file, the storage and the unit of a broker from the folder's settings.
func (in *installer) planNewBroker() error {
	b := in.NewBroker
	if err := checkRelease(b.Kafka); err != nil {
		return err
	}
	text, err := smallfile.Read(filepath.Join(in.Folder, freshFile))
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s has no %s, because an earlier release wrote it: add --broker-config with a file of your own", in.Folder, freshFile)
	} else if err != nil {
		return err
	}
	file := in.brokerProperties()
	own := dirsIn(file)
	text = append(bytes.TrimPrefix(text, []byte(freshFileHead)), "\n"+kafkaconf.Line("log.dirs", b.LogDir)+"\n"...)
	if text, err = in.placeBrokerFile(file, text); err != nil {
		return err
	}
	s, err := storageOf(text)
	if err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	switch used := s.used(); {
	case used == "":
		in.newDisk = slices.Equal(own, s.dirs) && exists(in.unitFile())

		// Before the storage, so that a rerun after a crash comes here again.
		if err := in.allowSegments(); err != nil {
			return err
		}
		if err := in.format(s, storageTool(b.Kafka), lookUpAccount(b.User)); err != nil {
			return err
		}
	case !slices.Equal(own, s.dirs) || !exists(filepath.Join(used, metaFile)):
		return fmt.Errorf("%s is not empty, so nothing is changed: a new broker gets a directory of its own; name one with --log-dir", used)
	}
	in.storage.dirs = s.dirs
	in.brokerFile = file
	in.placeHandOver()
	in.placeBrokerLogConfig()
	return in.placeUnit(file)
}

// placeBrokerFile plans the broker's properties file, and returns its content. It has a password, so its mode is 0640.
func (in *installer) placeBrokerFile(file string, text []byte) ([]byte, error) {
	c := change{path: file, data: text, mode: 0o640, uid: -1, gid: -1}
	if !exists(file) {
		in.changes = append(in.changes, c)
		return text, nil
	}
	replace, err := c.replacing()
	switch {
	case err != nil || replace == nil:
		return text, err
	case in.Force:
		in.changes = append(in.changes, replace...)
		return text, nil
	}
	return nil, fmt.Errorf("%s exists and differs, so nothing is changed: --unit NAME prepares another broker in addition to the "+
		"existing one; without the folder, only its Kafka is changed; --force replaces it, and keeps a copy", file)
}

func (in *installer) unitFile() string {
	return filepath.Join(in.root(), "etc/systemd/system", in.NewBroker.Unit+".service")
}

func (b NewBroker) unitUser() string { return cmp.Or(b.User, strconv.Itoa(os.Geteuid())) }

// placeUnit plans the broker's systemd unit. In one that exists it only changes the Kafka.
func (in *installer) placeUnit(file string) error {
	b := in.NewBroker
	text := fmt.Appendf(nil, unitText, b.Unit, b.unitUser(), b.Kafka, file, b.LogDir, in.brokerLogConfig())
	u, err := readUnit(in.root(), b.Unit)
	switch {
	case err != nil:
		return err
	case u == nil:
		service := BrokerService{Unit: b.Unit + ".service", File: file, LogDirs: []string{b.LogDir}, ConfigFile: filepath.Join(in.dir, configFile)}
		in.changes = append(in.changes, service.ordering()...)
		in.changes = append(in.changes, change{path: in.unitFile(), data: text, mode: 0o644, uid: -1, gid: -1})
	case !bytes.Contains(u.files[0].text, []byte(file)):
		return fmt.Errorf("%s starts another broker, so nothing is changed: choose another --unit, or pass that broker's file as --broker-config", u.files[0].path)
	case u.kafka() == "":
		in.notes = append(in.notes, fmt.Sprintf("%s has a command of your own, which stays. Make it start the Kafka in %s.", b.Unit, b.Kafka))
	case u.kafka() != b.Kafka:
		in.notes = append(in.notes, fmt.Sprintf("%s now starts the Kafka in %s, instead of the one in %s. If you did not intend this, "+
			"repeat the command with the previous directory.", b.Unit, b.Kafka, u.kafka()))
		return in.planKafka(u)
	case !bytes.Equal(u.files[0].text, text):
		in.notes = append(in.notes, u.files[0].path+" differs from what would be written, and stays.")
	}
	return nil
}

func checkRelease(kafka string) error {
	if release := releaseOf(kafka); release > 0 && release < 4 {
		return fmt.Errorf("--kafka %s is Kafka %d, and the settings of init are for Kafka 4: unpack that, or add --broker-config with a file of your own", kafka, release)
	}
	return nil
}

// releaseOf returns the major release of a Kafka, 0 if it is not known.
func releaseOf(kafka string) int {
	jars, _ := os.ReadDir(filepath.Join(kafka, "libs")) // without any the format fails
	for _, jar := range jars {
		if m := clientsJar.FindStringSubmatch(jar.Name()); m != nil {
			n, _ := strconv.Atoi(m[1]) // 0 if it is too long
			return n
		}
	}
	return 0
}

// account is a user and its group.
type account struct{ uid, gid int }

// nobody stands in for a user that is still to be created.
var nobody = account{65534, 65534}

func lookUpAccount(name string) account {
	if name == "" {
		return account{os.Geteuid(), os.Getegid()}
	}
	u, err := user.Lookup(name)
	if err != nil {
		return nobody
	}
	uid, errU := strconv.Atoi(u.Uid)
	gid, errG := strconv.Atoi(u.Gid)
	if errU != nil || errG != nil {
		return nobody
	}
	return account{uid, gid}
}

// addUser creates the user of a new broker, after every check and before any file.
func (in *installer) addUser() error {
	name := in.NewBroker.User
	if in.brokerFile == "" {
		return nil
	}
	if _, err := user.Lookup(name); name != "" && err != nil {
		program, err := exec.LookPath("useradd")
		if err != nil {
			program = "/usr/sbin/useradd"
		}
		out, err := exec.Command(program, "--system", "--user-group", "--no-create-home", "--home-dir", in.NewBroker.LogDir, "--shell", "/usr/sbin/nologin", name).CombinedOutput()
		if err != nil {
			return fmt.Errorf("nothing is changed: create the user %s: %w %s: create it yourself, or name another with --user", name, err, strings.TrimSpace(string(out)))
		}
		in.did = append(in.did, "created the user "+name)
	}
	in.storage.owner = lookUpAccount(name)
	return nil
}

// handOver chowns the storage and the properties file for the broker's user. A rerun fixes files that a crash left to root.
func (in *installer) handOver() error {
	if in.brokerFile != "" {
		if err := os.Chown(in.brokerFile, -1, in.storage.owner.gid); err != nil {
			return err
		}
	}
	for _, dir := range in.storage.dirs {
		if err := chownTree(dir, in.storage.owner); err != nil {
			return fmt.Errorf("give %s to the broker's user: %w", dir, err)
		}
	}
	return in.shareLogDir()
}
