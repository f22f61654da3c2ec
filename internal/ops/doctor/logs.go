package doctor

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/prometheus/procfs"

	"lockstep/internal/ops/nodeunit"
)

// maxLogLine is the longest line that a search of a log accepts.
const maxLogLine = 16 << 20

// truncatedLog is in the line with which a node reports a truncation.
const truncatedLog = "every broker refuses a committed batch"

// kafkaLogName matches the logs that can report an overflow, also after a rotation without compression.
var kafkaLogName = regexp.MustCompile(`^(server|log-cleaner)\.log[-.0-9]*$`)

// firstMatch returns the first line that contains one of the texts, or "". A regular expression would be too slow for gigabytes.
func firstMatch(ctx context.Context, log io.Reader, texts ...string) (string, error) {
	lines := bufio.NewScanner(log)
	lines.Buffer(nil, maxLogLine)
	for lines.Scan() {
		line := lines.Text()
		if slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(line, text) }) {
			return line, nil
		}
		if ctx.Err() != nil {
			return "", ctx.Err()
		}
	}
	return "", lines.Err()
}

// offsetOverflowCheck searches Kafka's log for a segment that lockstep leave of release 1.5.0 has written, and Kafka cannot index.
func offsetOverflowCheck(findProcess func() (int, error)) Check {
	return Check{"offset overflow", func(ctx context.Context) []Finding {
		pid, err := findProcess()
		if err != nil {
			return kafkaLogUnread(err)
		}
		dir, err := kafkaLogsOf(pid)
		if err != nil {
			return kafkaLogUnread(err)
		}
		return offsetOverflowFindings(ctx, os.DirFS(dir))
	}}
}

func kafkaLogUnread(err error) []Finding {
	return unknown(`if you have ever run lockstep leave for this broker, search its log for LogSegmentOffsetOverflowException and "offset overflow"`,
		"Kafka's log was not searched: %v", err)
}

// kafkaLogsOf returns a path through /proc, which also leads into a container.
func kafkaLogsOf(pid int) (string, error) {
	process, err := procfs.NewProc(pid)
	if err != nil {
		return "", err
	}
	args, err := process.CmdLine()
	if err != nil {
		return "", err
	}

	for _, arg := range slices.Backward(args) {
		dir, isLogs := strings.CutPrefix(arg, "-Dkafka.logs.dir=")
		if isLogs && filepath.IsAbs(dir) {
			return fmt.Sprintf("/proc/%d/root%s", pid, dir), nil
		}
		if isLogs {
			return fmt.Sprintf("/proc/%d/cwd/%s", pid, dir), nil
		}
	}
	return "", errors.New("the broker's command line has no -Dkafka.logs.dir")
}

func offsetOverflowFindings(ctx context.Context, logs fs.FS) []Finding {
	files, err := fs.ReadDir(logs, ".")
	if err != nil {
		return kafkaLogUnread(err)
	}
	files = slices.DeleteFunc(files, func(f fs.DirEntry) bool { return !kafkaLogName.MatchString(f.Name()) })
	if len(files) == 0 {
		return kafkaLogUnread(errors.New("the directory in -Dkafka.logs.dir has no server.log"))
	}

	for _, file := range files {
		line, err := firstOverflow(ctx, logs, file.Name())
		if err != nil {
			return kafkaLogUnread(err)
		}
		if line != "" {
			return []Finding{{Severity: Warning, What: fmt.Sprintf("Kafka's %s has %q", file.Name(), line),
				Why:  "lockstep leave of release 1.5.0 could write a segment that Kafka cannot index, and compaction then overwrites newer records",
				Next: "copy that topic's records to a new topic, and do not enable compaction on the old one"}}
		}
	}
	return ok("none of Kafka's %d uncompressed log files reports an offset overflow", len(files))
}

func firstOverflow(ctx context.Context, logs fs.FS, name string) (string, error) {
	log, err := logs.Open(name)
	if err != nil {
		return "", err
	}
	defer func() { _ = log.Close() }() // it was only read

	return firstMatch(ctx, log, "LogSegmentOffsetOverflowException", "offset overflow")
}

// truncatedGapCheck searches the node's journal for the truncation with which release 1.5.0 removed the offset gap of a recovery.
func truncatedGapCheck() Check {
	return Check{"gap of a recovery", func(ctx context.Context) []Finding { return truncatedGapFindings(searchJournal(ctx, truncatedLog)) }}
}

func truncatedGapFindings(line string, err error) []Finding {
	if err != nil {
		return unknown(fmt.Sprintf("if you have run lockstep recover with release 1.5.0, search the node's log for %q", truncatedLog),
			"the node's log was not searched: %v", err)
	}
	if line == "" {
		return ok("the node's journal, as far as it reaches back, reports no truncated log")
	}
	return []Finding{{Severity: Warning, What: fmt.Sprintf("the node's journal has %q", line),
		Why:  "if that followed lockstep recover, the gap in the offsets was removed, and consumers may have skipped new records",
		Next: "in that case, let the consumers read again from the offset in each such line of journalctl -u lockstep"}}
}

func searchJournal(ctx context.Context, text string) (string, error) {
	if nodeunit.Find(ctx) == nil {
		return "", errors.New("systemd does not run the node")
	}
	if os.Geteuid() != 0 { // journalctl would show nothing, and succeed
		return "", errors.New("doctor does not run as root")
	}

	journal := exec.CommandContext(ctx, "journalctl", "--unit", nodeunit.Name, "--output=cat", "--reverse", "--no-pager")
	out, err := journal.StdoutPipe()
	if err != nil {
		return "", err
	}
	if err := journal.Start(); err != nil {
		return "", err
	}

	line, err := firstMatch(ctx, out, text)
	_ = out.Close() // journalctl ends at its next write
	errExit := journal.Wait()
	if line != "" {
		return line, nil
	}
	return "", errors.Join(err, errExit)
}
