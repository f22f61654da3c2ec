package setup

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"lockstep/internal/ops/kafkaconf"
	"lockstep/internal/sys/smallfile"
)

const (
	// metaFile marks a formatted directory.
	metaFile = "meta.properties"
	// formatTimeout bounds Kafka's tool, which needs seconds.
	formatTimeout = 5 * time.Minute
)

// storage is where a broker with KRaft keeps its data.
type storage struct {
	text     []byte // the broker's file
	settings kafkaconf.Properties
	dirs     []string // log.dirs, and last metadata.log.dir if that is another
	logDirs  int
}

func storageOf(text []byte) (*storage, error) {
	entries, err := kafkaconf.Parse(text)
	if err != nil {
		return nil, err
	}
	s := &storage{text: text, settings: kafkaconf.Collect(entries)}
	s.dirs = s.settings.List("log.dirs")
	if len(s.dirs) == 0 {
		s.dirs = s.settings.List("log.dir")
	}
	s.logDirs = len(s.dirs)
	if s.logDirs == 0 {
		return nil, errors.New("it sets no log.dirs")
	}
	if dir := s.settings["metadata.log.dir"]; dir != "" && !slices.Contains(s.dirs, dir) {
		s.dirs = append(s.dirs, dir)
	}
	if i := slices.IndexFunc(s.dirs, func(dir string) bool { return !filepath.IsAbs(dir) }); i >= 0 {
		return nil, fmt.Errorf("%q is not an absolute path", s.dirs[i])
	}
	return s, nil
}

// used returns a directory that is not known to be empty, "" if all are.
func (s *storage) used() string {
	for _, dir := range s.dirs {
		f, err := os.Open(dir)
		if err == nil {
			_, err = f.Readdirnames(1)
			_ = f.Close() // it was only read
		}
		if !errors.Is(err, io.EOF) && (!errors.Is(err, fs.ErrNotExist) || exists(dir)) {
			return dir
		}
	}
	return ""
}

// dirsIn returns the directories that a broker's file names, nil if it cannot be read.
func dirsIn(file string) []string {
	text, _ := smallfile.Read(file) // without it no directory is known to be that broker's
	if s, err := storageOf(text); err == nil {
		return s.dirs
	}
	return nil
}

// storageAbove returns a broker's directory that has dir inside it, "" if there is none.
func storageAbove(dir string) string {
	for dir != filepath.Dir(dir) {
		if target, err := filepath.EvalSymlinks(dir); err == nil { // else it is still to be made
			dir = target
		}
		if dir = filepath.Dir(dir); exists(filepath.Join(dir, metaFile)) {
			return dir
		}
	}
	return ""
}

func storageTool(kafka string) string { return filepath.Join(kafka, "bin/kafka-storage.sh") }

func ownerOf(info fs.FileInfo) account {
	c := change{uid: -1, gid: -1}.like(info)
	return account{c.uid, c.gid}
}

// format runs kafka-storage.sh in a temporary directory, so that a failure leaves nothing behind, and plans the copy of the
// resulting files. The tool runs as the broker's user.
func (in *installer) format(s *storage, tool string, as account) error {
	for _, dir := range s.dirs {
		if above := storageAbove(dir); above != "" {
			return fmt.Errorf("%s is inside %s, so nothing is changed: that is a broker's log directory, and Kafka does not start with a foreign directory in it; choose one outside", dir, above)
		}
	}
	work, err := os.MkdirTemp("", "lockstep-format-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(work) }() // only the broker's user can read what is left
	var staged []string
	for i := range s.dirs {
		staged = append(staged, filepath.Join(work, strconv.Itoa(i)))
	}
	text := fmt.Sprintf("%s\n\n%s\n", s.text, kafkaconf.Line("log.dirs", strings.Join(staged[:s.logDirs], ",")))
	if i := slices.Index(s.dirs, s.settings["metadata.log.dir"]); i >= 0 {
		text += kafkaconf.Line("metadata.log.dir", staged[i]) + "\n"
	}
	file := filepath.Join(work, "server.properties")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		return err
	}
	args := []string{"format", "--cluster-id", newKafkaID(), "--config", file}
	if s.settings["controller.quorum.voters"] == "" {
		args = append(args, "--standalone")
	}
	if err := runTool(work, as, tool, args); err != nil {
		return err
	}
	var all []change
	for i, dir := range s.dirs {
		files, err := readFormatted(staged[i])
		if err != nil {
			return fmt.Errorf("%s has not formatted the storage, so nothing is changed: %w", tool, err)
		}
		for _, c := range files.changes(dir) {
			c.mode = 0o644
			all = append(all, c)
		}
	}
	in.changes = append(in.changes, all...)
	return nil
}

func runTool(work string, as account, tool string, args []string) error {
	ctx, cancel := context.WithTimeout(context.Background(), formatTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, tool, args...)
	cmd.Dir = work
	cmd.WaitDelay = time.Second
	// Use a minimal environment: the broker's variables, such as JMX_PORT, would break the tool.
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "JAVA_HOME=" + os.Getenv("JAVA_HOME"), "LOG_DIR=" + work}
	if os.Geteuid() == 0 && as.uid != 0 {
		if err := chownTree(work, as); err != nil {
			return err
		}
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(as.uid), Gid: uint32(as.gid)}}
	}
	out, err := cmd.CombinedOutput()
	if err == nil {
		return nil
	}
	output := strings.Join(strings.Fields(string(out)), " ")
	// The error is not wrapped, or the CLI would add advice that applies to nodes.
	return fmt.Errorf("%s failed, so nothing is changed: %s: %.600s\nKafka 4 needs Java 17 or later, and the broker's user must be able to read Kafka's directory", tool, err.Error(), output)
}

// readFormatted returns the files below a directory that the tool has formatted. It follows no link.
func readFormatted(dir string) (tree, error) {
	root, err := os.OpenRoot(filepath.Dir(dir))
	if err != nil {
		return nil, err
	}
	defer func() { _ = root.Close() }() // it was only read
	files := tree{}
	base := filepath.Base(dir)
	err = fs.WalkDir(root.FS(), base, func(name string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			files[strings.TrimPrefix(name, base+"/")], err = root.ReadFile(name)
		}
		return err
	})
	if err == nil && files[metaFile] == nil {
		err = errors.New("it wrote no " + metaFile)
	}
	return files, err
}

// newKafkaID returns a cluster id. One that begins with a dash would be read as a flag.
func newKafkaID() string {
	var id [16]byte
	_, _ = rand.Read(id[:]) // never fails
	id[0] &= 0x7f
	return base64.RawURLEncoding.EncodeToString(id[:])
}

// formatOwn formats the empty storage of a combined-mode KRaft broker whose file the operator supplied. Without --kafka this is
// best effort, because the operator may intend to format it by hand.
func (in *installer) formatOwn(text []byte) error {
	s, err := storageOf(text)
	if err != nil || s.used() != "" || !slices.Contains(s.settings.List("process.roles"), "controller") {
		return nil //nolint:nilerr // there is no storage that is known to need it
	}
	if in.inService() && in.NewBroker.Kafka == "" {
		return nil // an empty directory is a mistake there, which formatting would hide
	}
	tool := findStorageTool(in.NewBroker.Kafka, in.BrokerFile)
	owner := lookUpAccount(in.NewBroker.User)
	if info, err := os.Stat(s.dirs[0]); err == nil {
		owner = ownerOf(info)
	} else if info, err := os.Stat(in.BrokerFile); err == nil && owner == nobody {
		owner = ownerOf(info)
	}
	err = errors.New("kafka-storage.sh is not found")
	if tool != "" {
		err = in.format(s, tool, owner)
	}
	switch {
	case err == nil:
		in.storage.dirs = s.dirs
		in.storage.owner = owner
	case in.NewBroker.Kafka != "":
		return err
	default:
		cause := strings.Replace(strings.ReplaceAll(err.Error(), "\n", ". "), ", so nothing is changed", "", 1)
		in.notes = append(in.notes, fmt.Sprintf("The broker's storage is empty, and is not formatted: %s. Repeat this with --kafka DIR, or format it yourself.", cause))
	}
	return nil
}

// findStorageTool looks for kafka-storage.sh in --kafka, then in the installation that contains file, then in PATH.
func findStorageTool(kafka, file string) string {
	if kafka != "" {
		return storageTool(kafka)
	}
	if file, err := filepath.Abs(file); err == nil {
		if home, _, ok := strings.Cut(file, "/config/"); ok && exists(storageTool(home)) {
			return storageTool(home)
		}
	}
	apache, _ := exec.LookPath("kafka-storage.sh") // empty if there is none
	confluent, _ := exec.LookPath("kafka-storage")
	return cmp.Or(apache, confluent)
}
