//go:build e2e

// Package realsize takes one cluster on Kafka through every repair, with the settings of a new cluster, at
// the size and age of a real broker, while its clients go on.
package realsize

import (
	"os"
	"regexp"
	"syscall"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

func TestMain(m *testing.M) {
	// Three machines share this one's cores, and a slow response is no failure here.
	harness.AdminClient.Timeout = time.Minute
	harness.Main(m)
}

const (
	mib = 1 << 20
	// realSize is what the first broker holds before the move.
	realSize = 10 << 30
	// firstOffset is where the logs begin: after three years of 1,000 records a second.
	firstOffset = 100_000_000_000
	// stepLimit ends a step that would never end. It is no measure of speed.
	stepLimit = 30 * time.Minute
)

// TestRealSize fails if a step does not end, a record is lost or repeated, or a node outgrows
// its memory. Times are only reported.
func TestRealSize(t *testing.T) {
	if os.Getenv("REAL_ONLY") == "refill" {
		refill(t)
		return
	}

	size := int64(harness.EnvInt(t, "REAL_MIB", realSize/mib)) * mib
	only, err := regexp.Compile(os.Getenv("REAL_ONLY"))
	if err != nil {
		t.Fatalf("ONLY is no regular expression: %v", err)
	}
	requireDisk(t, size)

	var pauseOfTenth time.Duration
	if only.MatchString("tenth") {
		t.Run("tenth", func(t *testing.T) { pauseOfTenth = takeOver(t, size/10).rows[0].pause })
	}

	s := takeOver(t, size)
	if pauseOfTenth > 0 {
		pause := s.rows[0].pause
		t.Logf("the move's pause: %s, and %s with a tenth of the records: ratio %.2f",
			harness.Ms(pause), harness.Ms(pauseOfTenth), pause.Seconds()/pauseOfTenth.Seconds())
	}

	s.measure("join", s.join)
	for _, step := range []struct {
		name  string
		fault func()
		heal  func()
	}{
		{"broker-down", s.stopBroker, s.startBroker},
		{"away", s.killMachine, s.startMachine},
		{"rebuild", s.writeDirectly, s.awaitRebuild},
		{"restore", s.deleteArchive, s.restoreArchive},
		{"exchange", s.beginExchange, s.finishExchange},
	} {
		if only.MatchString(step.name) {
			s.measure(step.name+": before", step.fault)
			s.measure(step.name, step.heal)
		}
	}
	if only.MatchString("verify") {
		s.measure("verify", func() { s.VerifyWithin(stepLimit) })
	}

	s.checkRecords()
}

// requireDisk fails unless there is room for three brokers and a backup, each with what is
// written during the run, and for the Raft logs.
func requireDisk(t *testing.T, size int64) {
	dir := harness.EnvOr("E2E_DIR", os.TempDir())
	var disk syscall.Statfs_t
	must(t, syscall.Statfs(dir, &disk))

	free, need := int64(disk.Bavail)*disk.Bsize, 6*size
	if free < need {
		t.Fatalf("%s has %d MiB free, and the run needs %d: set TMPDIR or E2E_DIR to a larger disk, or pass a smaller MIB", dir, free/mib, need/mib)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
