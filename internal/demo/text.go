package demo

import (
	"bytes"
	"os"
	"strings"

	"lockstep/internal/sys/shell"
)

// command returns a shell command that calls this program with other arguments.
func command(args ...string) string {
	return shell.Quote(append([]string{os.Args[0]}, args...)...)
}

// endOfLog returns the end of a log file, for an error message.
func endOfLog(file string) string {
	raw, err := os.ReadFile(file)
	if err != nil {
		return err.Error()
	}
	if len(raw) > logTail {
		raw = raw[len(raw)-logTail:]
		if _, rest, ok := bytes.Cut(raw, []byte("\n")); ok {
			raw = rest
		}
	}
	return file + " ends with:\n" + strings.TrimSpace(string(raw))
}

// hints prints what to try next.
func (d *demo) hints() {
	// first and last are the nodes in the commands, so the victim is the third. With a witness,
	// first is in all of them.
	first := d.nodes[0]
	victim := 1
	last := d.nodes[Nodes-1]
	if last.witness {
		last = first
	}
	var flags []string
	killLeader := []string{"demo", "kill-leader"}
	if d.cfg.Dir != DefaultDir {
		killLeader = append(killLeader, "--data-dir", d.cfg.Dir)
	}
	if first.admin != d.cfg.DefaultAdmin {
		flags = []string{"--admin", first.admin}
	}
	d.say(`
in another terminal:
  kcat -b %[1]s -L
  seq 1000 | kcat -b %[1]s -t numbers -P
  kcat -b %[2]s -t numbers -C -e -o beginning
  %[3]s
  %[4]s
kill a leader with its broker under load, and have everything read back and counted:
  %[8]s
delete a topic, and have it brought back from the backup:
  %[9]s
or kill node %[7]d yourself and do all of it again (verify --allow-missing):
  kill -9 %[5]d %[6]d
Ctrl-C stops everything and keeps the data`,
		first.kafka, last.kafka, command(append([]string{"status"}, flags...)...), command(append([]string{"verify"}, flags...)...),
		d.nodeProcesses[victim].PID(), d.brokers[victim].PID(), d.nodes[victim].id,
		command(killLeader...), command(append([]string{"demo", "restore"}, killLeader[2:]...)...))
}
