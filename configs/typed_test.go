package configs

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"
	"unicode/utf16"
)

// Values as people, templates and other tools write them.
func TestLoadAcceptsCommonNotations(t *testing.T) {
	for text, meant := range map[string]func(Config) bool{
		"raft.insecure: True":                               func(c Config) bool { return c.Raft.Insecure },
		"raft.insecure: yes":                                func(c Config) bool { return c.Raft.Insecure },
		`raft.insecure: "ON"`:                               func(c Config) bool { return c.Raft.Insecure },
		"topics: {auto_create_topics_enable: FALSE}":        func(c Config) bool { return !c.Topics.AutoCreateTopicsEnable },
		"topics: {auto_create_topics_enable: off}":          func(c Config) bool { return !c.Topics.AutoCreateTopicsEnable },
		`topics: {num_partitions: "6"}`:                     func(c Config) bool { return c.Topics.NumPartitions == 6 },
		"topics: {num_partitions: 6.0}":                     func(c Config) bool { return c.Topics.NumPartitions == 6 },
		"topics: {num_partitions: ~}":                       func(c Config) bool { return c.Topics.NumPartitions == 0 },
		"topics: {num_partitions: ''}":                      func(c Config) bool { return c.Topics.NumPartitions == 0 },
		"topics: {max_message_bytes: 1.048588e+06}":         func(c Config) bool { return c.Topics.MaxMessageBytes == 1048588 },
		`topics: {max_message_bytes: "512 kib"}`:            func(c Config) bool { return c.Topics.MaxMessageBytes == 512*KiB },
		"groups: {offsets_retention: 7d}":                   func(c Config) bool { return c.Groups.OffsetsRetention == 7*24*time.Hour },
		"groups: {offsets_retention: 30 Minutes}":           func(c Config) bool { return c.Groups.OffsetsRetention == 30*time.Minute },
		"recovery: {scrub_interval: 0}":                     func(c Config) bool { return c.Recovery.ScrubInterval == 0 },
		"log: {level: INFO, format: Json}":                  func(c Config) bool { return c.Log.Level == "info" && c.Log.Format == LogFormatJSON },
		"log:\n  level:\n  format:\n":                       func(c Config) bool { return c.Log == Default().Log },
		"log: {level: debug}\t# a tab before the comment":   func(c Config) bool { return c.Log.Level == "debug" },
		"log:\r\n  level:\u00a0debug\r\n":                   func(c Config) bool { return c.Log.Level == "debug" },
		"# f\xfcr die Nachwelt\nlog: {level: debug}":        func(c Config) bool { return c.Log.Level == "debug" },
		"log: {level: debug}\n---\n":                        func(c Config) bool { return c.Log.Level == "debug" },
		"advertised_listeners: PLAINTEXT://127.0.0.1:9092,": func(c Config) bool { return len(c.AdvertisedListeners) == 1 },
	} {
		if c := mustLoad(t, minimal+text, nil, nil); !meant(c) {
			t.Errorf("%q: not read as meant: %+v", text, c)
		}
	}
}

func TestLoadReadsFilesOfWindows(t *testing.T) {
	want := mustLoad(t, minimal, nil, nil)
	little, big := []byte("\xff\xfe"), []byte("\xfe\xff")
	for _, u := range utf16.Encode([]rune(minimal)) {
		little, big = append(little, byte(u), byte(u>>8)), append(big, byte(u>>8), byte(u))
	}
	for name, text := range map[string]string{
		"byte order mark": "\ufeff" + minimal, "line ends": strings.ReplaceAll(minimal, "\n", "\r\n"),
		"UTF-16, little endian": string(little), "UTF-16, big endian": string(big),
		"UTF-16 with an appended newline": string(little) + "\n",
	} {
		if got := mustLoad(t, text, nil, nil); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, want %+v", name, got, want)
		}
	}
}

// An error names the line and what to do.
func TestLoadNamesTheLine(t *testing.T) {
	for text, message := range map[string]string{
		"log:\n\tlevel: debug":         "line 2 is indented with a tab: use spaces",
		"```yaml\nlog: {}\n```":        "line 1 is the fence of a code block: remove it",
		"log:\n  level: \x01":          "line 2 holds a control character",
		"log: {}\n---\nraft: {}":       "remove one of the two, this one begins on line 3",
		"cluster:\n  id: M\xfcnchen\n": "cluster.id (line 2): \"M\ufffdnchen\" is not UTF-8",
		"\ufeffcluster:\n  id: M\xfc":  "cluster.id (line 2): \"M\ufffd\" is not UTF-8",
		"l\x00o\x00g\x00:\x00":         "line 1 holds a control character", // UTF-16 without a byte order mark
	} {
		if _, err := Load(write(t, text), nil, nil); !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), message) {
			t.Errorf("%q: got %v, want it to contain %q", text, err, message)
		}
	}
}

// Variables of other programs are ignored, empty ones count as not set, and quotes from
// docker run's env file are removed.
func TestLoadEnvironmentAsItIs(t *testing.T) {
	environ := []string{
		"LOCKSTEP_VERSION=1.4.0", "LOCKSTEP_IMAGE=registry.example/lockstep", "LOCKSTEP_=", "LOCKSTEP_LOGLEVEL=debug",
		"LOCKSTEP_LOG_LEVEL=", "LOCKSTEP_NODE_RACK=\r", `LOCKSTEP_RAFT_GROUPS="2"`, "LOCKSTEP_LOG_FORMAT=json\r",
	}
	c := mustLoad(t, minimal+"log: {level: warn}\nnode.rack: a\n", nil, environ)
	if c.Log != (Log{Level: "warn", Format: LogFormatJSON}) || c.Node.Rack != "a" || c.Raft.Groups != 2 {
		t.Errorf("got %+v, rack %q, %d groups; want the file's level and rack, the environment's format and groups", c.Log, c.Node.Rack, c.Raft.Groups)
	}
	notices := c.Notices(environ)
	if len(notices) != 1 || notices[0].Key != "LOCKSTEP_LOGLEVEL" || !strings.Contains(notices[0].What, "LOCKSTEP_LOG_LEVEL") {
		t.Errorf("got %+v, want one notice, of LOCKSTEP_LOGLEVEL", notices)
	}
}

func TestDataDirBelowTheWorkingDirectory(t *testing.T) {
	here := t.TempDir()
	t.Chdir(here)
	c := mustLoad(t, minimal, []string{"data_dir=data"}, nil)
	want := filepath.Join(here, "data")
	if got := c.Notices(nil); len(got) != 1 || got[0].Key != "data_dir" || !strings.Contains(got[0].Next, want) {
		t.Errorf("got %+v, want a notice that names %s", got, want)
	}
	home := []string{"data_dir=~/lockstep"}
	_, err := Load(write(t, minimal), home, nil)
	if !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), `data_dir = "~/lockstep": only a shell`) {
		t.Errorf("a new directory below ~: got %v", err)
	}
	// A node with its state there must start again.
	if err := os.MkdirAll("~/lockstep", 0o750); err != nil {
		t.Fatal(err)
	}
	if got := mustLoad(t, minimal, home, nil).Notices(nil); len(got) != 1 || !strings.Contains(got[0].Next, filepath.Join(here, "~/lockstep")) {
		t.Errorf("got %+v, want a notice that names the directory", got)
	}
}

// A relative data_dir in a file means the same wherever the node is started.
func TestDataDirBesideTheFile(t *testing.T) {
	file := write(t, regexp.MustCompile(`data_dir:.*`).ReplaceAllString(minimal, "data_dir: data"))
	want := filepath.Join(filepath.Dir(file), "data")
	t.Chdir(t.TempDir())
	c, err := Load(file, nil, nil)
	if got := c.Notices(nil); err != nil || c.DataDir != want || len(got) != 1 || !strings.Contains(got[0].What, want) {
		t.Errorf("data_dir is %q, want %q; notices %+v, %v", c.DataDir, want, got, err)
	}
	if err := errors.Join(os.Mkdir("data", 0o750), os.WriteFile("data/identity.json", nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	if c, err := Load(file, nil, nil); err != nil || c.DataDir != "data" {
		t.Errorf("with state below the working directory: %q, %v", c.DataDir, err)
	}
}
