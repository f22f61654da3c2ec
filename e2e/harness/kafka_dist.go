//go:build e2e

package harness

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// KafkaDist is an Apache Kafka release on this disk.
type KafkaDist struct {
	Version string
	Java    string // path of the java command
	Libs    string // folder of jars
	Conf    string // absolute path of log4j2.properties
	archive string // class-data archive that halves a JVM's start; may be absent
	blank   checkpoint
}

var errNeedsJava = errors.New("the e2e tests run real Apache Kafka and need Java 25 with javac, and Maven 3.10")

// NewestKafka is the newest release that is tested. Most tests run on that of testdata/pom.xml.
const NewestKafka = "4.4.0"

// OldestKafka is the oldest release that is supported. KafkaWithZooKeeper fetches it.
const OldestKafka = "2.5.0"

var SharedDist = sync.OnceValues(func() (*KafkaDist, error) { return prepareKafka(os.Getenv("E2E_KAFKA")) })

// Kafka returns the release to test against; the first call of a fresh clone
// downloads it.
func Kafka(t *testing.T) *KafkaDist {
	t.Helper()
	d, err := SharedDist()
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// KafkaRelease returns another release, for one broker's Dist.
func KafkaRelease(t *testing.T, version string) *KafkaDist {
	t.Helper()
	d, err := prepareKafka(version)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// prepareKafka copies the jars named in testdata/pom.xml into
// .cache/kafka-<version> at the root of the checkout. A lock file makes it safe
// to run twice at the same time, and the marker file says a copy is complete.
func prepareKafka(version string) (*KafkaDist, error) {
	d := &KafkaDist{}
	for _, tool := range []string{"java", "javac", "mvn"} {
		path, err := exec.LookPath(tool)
		if err != nil {
			return nil, fmt.Errorf("%s not found: %w", tool, errNeedsJava)
		}
		if tool == "java" {
			d.Java = path
		}
	}
	pom, err := filepath.Abs("testdata/pom.xml")
	if err != nil {
		return nil, fmt.Errorf("find pom: %w", err)
	}
	b, err := os.ReadFile(pom)
	if err != nil {
		return nil, fmt.Errorf("read pom: %w", err)
	}
	m := regexp.MustCompile(`<kafka.version>([^<]+)</kafka.version>`).FindSubmatch(b)
	if m == nil {
		return nil, fmt.Errorf("read %s: no kafka.version in it", pom)
	}
	d.Version = cmp.Or(version, string(m[1]))
	d.Conf = filepath.Join(filepath.Dir(pom), "log4j2.properties")

	// The pom's own sum is part of the key: the same Kafka with another logging
	// library is another folder.
	sum := sha256.Sum256(b)
	cache := filepath.Join(filepath.Dir(filepath.Dir(filepath.Dir(pom))), ".cache", "kafka-"+d.Version)
	d.Libs = filepath.Join(cache, "libs-"+hex.EncodeToString(sum[:4]))
	if err := os.MkdirAll(cache, 0o755); err != nil {
		return nil, fmt.Errorf("make cache: %w", err)
	}
	unlock, err := LockFile(filepath.Join(cache, "lock"))
	if err != nil {
		return nil, err
	}
	defer unlock()
	if err := d.FetchJars(pom); err != nil {
		return nil, err
	}
	return d, d.makeArchive(cache)
}

func LockFile(path string) (unlock func(), err error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return nil, fmt.Errorf("open lock: %w", err)
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX); err != nil {
		return nil, errors.Join(fmt.Errorf("lock %s: %w", path, err), f.Close())
	}
	return func() { _ = f.Close() }, nil // closing drops the lock
}

func (d *KafkaDist) FetchJars(pom string) error {
	marker := d.Libs + ".complete"
	if _, err := os.Stat(marker); err == nil {
		return nil
	}
	if err := os.RemoveAll(d.Libs); err != nil {
		return fmt.Errorf("clear %s: %w", d.Libs, err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	var out strings.Builder
	cmd := exec.Command("mvn", "-B", "-q", "-f", pom, "validate", "dependency:copy-dependencies", "-Dkafka.version="+d.Version,
		"-DincludeScope=runtime", "-DoutputDirectory="+d.Libs)
	cmd.Stdout, cmd.Stderr = &out, &out
	p, err := StartProcess("mvn", cmd)
	if err != nil {
		return err
	}
	if err := p.Wait(ctx); err != nil {
		return fmt.Errorf("fetch Apache Kafka %s with Maven: %w\n%s", d.Version, err, out.String())
	}
	return os.WriteFile(marker, nil, 0o644)
}

// JVMFlags are for a short start and a small heap: C1 only, serial collector.
func (d *KafkaDist) JVMFlags(heapMiB int, logFile string) []string {
	flags := []string{
		fmt.Sprintf("-Xmx%dm", heapMiB), "-Xms128m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC",
		"-XX:-UsePerfData", "-Djava.awt.headless=true", "-Dlog4j2.configurationFile=" + d.Conf, "-Dkafka.log.file=" + logFile,
	}
	if _, err := os.Stat(d.archive); err == nil {
		// A program that runs from its source has more modules than the archive, which Java logs as an error of cds.
		flags = append(flags, "-Xshare:auto", "-XX:SharedArchiveFile="+d.archive, "-Xlog:disable", "-Xlog:all=error,cds=off:stderr")
	}
	return append(flags, "-cp", d.Libs+"/*")
}

// makeArchive lets a first broker write down the classes it loaded (JEP 350),
// so that all later ones start in half the time. The archive only fits the
// JVM and the jars it was made with, hence its name.
func (d *KafkaDist) makeArchive(cache string) error {
	version, err := exec.Command(d.Java, "-version").CombinedOutput()
	if err != nil {
		return fmt.Errorf("ask java for its version: %w", err)
	}
	sum := sha256.Sum256(append(version, d.Libs...))
	d.archive = filepath.Join(cache, "classes-"+hex.EncodeToString(sum[:4])+".jsa")
	if _, err := os.Stat(d.archive); err == nil {
		return nil
	}
	dir, err := os.MkdirTemp(cache, "train-*")
	if err != nil {
		return fmt.Errorf("make archive: %w", err)
	}
	defer func() { _ = os.RemoveAll(dir) }() // a leftover in the cache harms nothing
	b := &Broker{Dist: d, Dir: dir, NodeID: 1}
	for _, port := range []*int{&b.Port, &b.ControllerPort} {
		if *port, err = TakePort(); err != nil {
			return err
		}
	}
	b.ExtraFlags = []string{"-XX:ArchiveClassesAtExit=" + d.archive + ".new", "-Xlog:disable", "-Xlog:all=error:stderr"}
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	if err := b.Format(ctx); err != nil {
		return err
	}
	if err := b.Start(ctx); err != nil {
		return err
	}
	if err := b.Proc.Stop(ctx); err != nil {
		return err
	}
	if err := os.Rename(d.archive+".new", d.archive); err != nil {
		return fmt.Errorf("make class archive: %w\n%s", err, Tail(b.OutFile(), 20))
	}
	return nil
}

// Tool runs one of Kafka's own command line classes to its end and returns
// what it printed on standard output.
func (d *KafkaDist) Tool(ctx context.Context, dir, class string, args ...string) (string, error) {
	var out, errOut strings.Builder
	p, err := d.StartJava(dir, class, &out, &errOut, args...)
	if err != nil {
		return "", err
	}
	if err := p.Wait(ctx); err != nil {
		return out.String(), fmt.Errorf("run %s: %w\n%s", class, err, LastBytes(errOut.String(), 4000))
	}
	return out.String(), nil
}

// StartJava starts a Java class and leaves it running. Its log4j output goes to
// dir/<class>.log.
func (d *KafkaDist) StartJava(dir, class string, stdout, stderr io.Writer, args ...string) (*Process, error) {
	short := class[strings.LastIndexByte(class, '.')+1:]
	flags := d.JVMFlags(256, filepath.Join(dir, short+".log"))
	cmd := exec.Command(d.Java, append(append(flags, class), args...)...)
	cmd.Stdout, cmd.Stderr = stdout, stderr
	return StartProcess(short, cmd)
}

func LastBytes(s string, n int) string { return s[max(0, len(s)-n):] }
