//go:build e2e

package bench

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"lockstep/e2e/bench/report"
	"lockstep/e2e/harness"
)

// The variants of BENCH_TRY take turns before the same warm brokers. So files reach the tmpfs by symbolic links.

// turn is a side, and how it runs.
type turn struct {
	side    string
	variant report.Variant
}

func (b *bench) readVariants() {
	var err error
	b.variants, err = report.ParseVariants(os.Getenv("BENCH_TRY"))
	b.must(err)
	if len(b.variants) == 0 {
		return
	}

	for _, v := range b.variants {
		if v.Bin != "" {
			_, err := exec.LookPath(v.Bin)
			b.must(err)
		}
		for _, row := range b.rows {
			b.must(v.Fits(row))
		}
	}

	b.tmpfs, err = os.MkdirTemp("/dev/shm", "lockstep-bench-*")
	b.must(err)
	b.t.Cleanup(func() { b.must(os.RemoveAll(b.tmpfs)) })
}

// turns has each side as it is, and Lockstep in each variant. If one has all its data on the tmpfs, the other sides get that too.
func (b *bench) turns(rows []report.Row) (all []turn) {
	for _, key := range b.sidesOf(rows...) {
		all = append(all, turn{side: key})
		if key == report.Lockstep {
			for _, v := range b.variants {
				all = append(all, turn{key, v})
			}
		} else if slices.ContainsFunc(b.variants, func(v report.Variant) bool { return v.BrokersOnTmpfs }) {
			all = append(all, turn{key, report.AllOnTmpfs})
		}
	}
	return all
}

// vary makes a side run as a variant.
func (b *bench) vary(s *side, v report.Variant) {
	was := s.variant
	s.variant = v
	if s.Cluster == nil || v.Name == was.Name {
		return
	}

	b.restartNodes(s, func(n *harness.Node) {
		n.Settings = slices.Concat(n.Settings[:len(n.Settings)-len(was.Settings)], v.Settings)
		n.Env = v.Env
		if s.Name == report.Lockstep {
			n.Bin = cmp.Or(v.Bin, harness.LockstepBinary(b.t))
		}

		switch logs := filepath.Join(n.DataDir(), "raft"); {
		case v.RaftOnTmpfs && !was.RaftOnTmpfs:
			b.moveToTmpfs(logs)
		case was.RaftOnTmpfs && !v.RaftOnTmpfs:
			b.must(os.Remove(logs))
			b.move(filepath.Join(b.tmpfs, logs), logs)
		}
	})
}

// placeTopic prepares the folders of a topic that is about to be created.
func (b *bench) placeTopic(l *topicLog) {
	if !l.side.variant.BrokersOnTmpfs {
		return
	}

	for _, broker := range l.side.brokers() {
		for p := range l.partitions {
			folder, err := os.MkdirTemp(b.tmpfs, l.name+"-*")
			b.must(err)
			b.must(os.Symlink(folder, filepath.Join(broker.DataDir(), fmt.Sprintf("%s-%d", l.name, p))))
		}
	}
}

// placeEmptyBroker prepares the log directory of a broker that was wiped. Its peers read from memory in any case.
func (b *bench) placeEmptyBroker(s *side, broker *harness.Broker) {
	if b.tmpfs == "" {
		return
	}

	b.must(os.RemoveAll(filepath.Join(b.tmpfs, broker.DataDir())))
	if s.variant.BrokersOnTmpfs {
		b.moveToTmpfs(broker.DataDir())
	}
}

func (b *bench) moveToTmpfs(dir string) {
	to := filepath.Join(b.tmpfs, dir)
	b.must(os.MkdirAll(filepath.Dir(to), 0o700))
	b.move(dir, to)
	b.must(os.Symlink(to, dir))
}

// move leaves unused space unwritten. Over written zeros, a Raft log would sync faster than it really does.
func (b *bench) move(from, to string) {
	if out, err := exec.Command("cp", "-a", "--sparse=always", from, to).CombinedOutput(); err != nil {
		b.t.Fatalf("move %s: %v: %s", from, err, out)
	}
	b.must(os.RemoveAll(from))
}
