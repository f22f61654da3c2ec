//go:build e2e

package soak

import (
	"fmt"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"

	"lockstep/e2e/harness"
	"lockstep/e2e/soak/growth"
)

// sample measures the cluster. A node that is slow to respond is left out, and a process that has ended fails the test.
func (c *cluster) sample(l *load, began time.Time) *growth.Sample {
	s := l.countsSoFar()
	s.Seconds, s.Sizes = time.Since(began).Seconds(), c.sizes()
	s.Metrics, s.Logged = map[int]map[string]float64{}, map[int]map[string]float64{}

	for _, n := range c.Nodes {
		for _, p := range n.Processes() {
			if p.Exited() {
				c.T.Fatalf("%s has ended: %v", p.Name, p.Err)
			}
		}
		s.Sizes[fmt.Sprintf("node%d/data/unnamed", n.ID)] = unnamedBytes(n.Proc.PID)
		s.Logged[n.ID] = loggedBytes(n)

		metrics, err := n.Metrics(c.T.Context())
		if err != nil {
			c.T.Logf("%s: a sample lacks node %d: %v", time.Now().Format(time.TimeOnly), n.ID, err)
			continue
		}
		maps.DeleteFunc(metrics, func(name string, value float64) bool {
			return strings.HasSuffix(name, "_bucket") || math.IsNaN(value) || math.IsInf(value, 0) // JSON has no such numbers
		})
		s.Metrics[n.ID] = metrics
	}
	return &s
}

// sizes measures all files of the run directory. It adds up those of the backup, and those of each folder of a broker.
func (c *cluster) sizes() map[string]float64 {
	files, err := harness.FilesBelow(c.Dir)
	c.must(err)

	sizes := map[string]float64{}
	for name, info := range files {
		path := strings.Split(strings.TrimPrefix(name, c.Dir+"/"), "/")
		switch {
		case path[0] == "backup":
			path = path[:1]
		case strings.HasPrefix(path[0], "kafka"):
			path = path[:min(3, len(path))]
		}
		sizes[filepath.Join(path...)] += usedBytes(info)
	}
	return sizes
}

// logEvent finds the level, the logger and the event of a line, up to its first value or number.
var logEvent = regexp.MustCompile(`\[[A-Z]+\] +[^ ]+ [^:=0-9]*`)

// loggedBytes adds up the lines of a node's log by their event.
func loggedBytes(n *harness.Node) map[string]float64 {
	bytes := map[string]float64{}
	for _, line := range n.LogLines("") {
		bytes[logEvent.FindString(line)] += float64(len(line) + 1)
	}
	return bytes
}

// usedBytes is a file's length, or less if it has holes, as Kafka's indexes do.
func usedBytes(info fs.FileInfo) float64 {
	return float64(min(info.Size(), info.Sys().(*syscall.Stat_t).Blocks*512))
}

// unnamedBytes adds up the files that a process holds open and that no directory lists.
func unnamedBytes(pid int) (sum float64) {
	descriptors, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid)) // the pattern is valid
	for _, name := range descriptors {
		info, err := os.Stat(name) // fails if the file was closed meanwhile
		if err == nil && info.Mode().IsRegular() && info.Sys().(*syscall.Stat_t).Nlink == 0 {
			sum += usedBytes(info)
		}
	}
	return sum
}
