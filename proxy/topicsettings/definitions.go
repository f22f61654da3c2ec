// Package topicsettings knows Kafka's settings of topics: how their values are
// read and altered, and which value is in effect when a topic sets none.
package topicsettings

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// definition is how Kafka 4 reads a setting (LogConfig's ConfigDef), and its default.
// read returns the value as Kafka shows it, or what is wrong with it.
type definition struct {
	fallback string
	read     func(string) (value, problem string)
}

// definitions are Kafka 4's topic settings. remote.storage.enable cannot be true, because each broker would tier its own copy.
// segment.bytes may be as small as in Kafka 3.
var definitions = map[string]definition{
	"cleanup.policy":                          {"delete", policies},
	"compression.gzip.level":                  {"-1", number(-1, 9, 0)},
	"compression.lz4.level":                   {"9", number(1, 17)},
	"compression.type":                        {"producer", oneOf("uncompressed", "zstd", "lz4", "snappy", "gzip", "producer")},
	"compression.zstd.level":                  {"3", number(-131072, 22)},
	"delete.retention.ms":                     {"86400000", number(0, math.MaxInt64)},
	"errors.deadletterqueue.group.enable":     {"false", boolean},
	"file.delete.delay.ms":                    {"60000", number(0, math.MaxInt64)},
	"flush.messages":                          {forever, number(1, math.MaxInt64)},
	"flush.ms":                                {forever, number(0, math.MaxInt64)},
	"follower.replication.throttled.replicas": {"", throttledReplicas},
	"index.interval.bytes":                    {"4096", number(0, math.MaxInt32)},
	"leader.replication.throttled.replicas":   {"", throttledReplicas},
	"local.retention.bytes":                   {"-2", number(-2, math.MaxInt64)},
	"local.retention.ms":                      {"-2", number(-2, math.MaxInt64)},
	"max.compaction.lag.ms":                   {forever, number(1, math.MaxInt64)},
	"max.message.bytes":                       {strconv.Itoa(MaxMessageBytes), number(0, math.MaxInt32)},
	"message.timestamp.after.max.ms":          {"3600000", number(0, math.MaxInt64)},
	"message.timestamp.before.max.ms":         {forever, number(0, math.MaxInt64)},
	"message.timestamp.type":                  {"CreateTime", oneOf("CreateTime", "LogAppendTime")},
	"min.cleanable.dirty.ratio":               {"0.5", fraction},
	"min.compaction.lag.ms":                   {"0", number(0, math.MaxInt64)},
	"min.insync.replicas":                     {"1", number(1, math.MaxInt32)},
	"preallocate":                             {"false", boolean},
	"remote.log.copy.disable":                 {"false", boolean},
	"remote.log.delete.on.disable":            {"false", boolean},
	"remote.storage.enable":                   {"false", noRemoteStorage},
	"retention.bytes":                         {"-1", number(math.MinInt64, math.MaxInt64)},
	"retention.ms":                            {"604800000", number(-1, math.MaxInt64)},
	"segment.bytes":                           {"1073741824", number(14, math.MaxInt32)},
	"segment.index.bytes":                     {"10485760", number(4, math.MaxInt32)},
	"segment.jitter.ms":                       {"0", number(0, math.MaxInt64)},
	"segment.ms":                              {"604800000", number(1, math.MaxInt64)},
	"unclean.leader.election.enable":          {"false", boolean},
}

// MaxMessageBytes is Kafka's default of max.message.bytes: 1 MiB and the 12 bytes of
// offset and length (LogConfig, ServerLogConfigs).
const MaxMessageBytes = 1<<20 + 12

// forever is Kafka's Long.MAX_VALUE, for no limit.
const forever = "9223372036854775807"

// Known reports whether Kafka has a topic setting of that name.
func Known(name string) bool {
	_, ok := definitions[name]
	return ok
}

// Read returns a setting's value as Kafka shows it, or what is wrong with it.
func Read(name, value string) (read, problem string) {
	s, ok := definitions[name]
	if !ok {
		return "", fmt.Sprintf("unknown topic setting %q", name)
	}
	return readBy(s.read, name, value)
}

func readBy(reader func(string) (string, string), name, value string) (read, problem string) {
	if read, problem = reader(trim(value)); problem != "" {
		return "", fmt.Sprintf("topic setting %q: %s", name, problem)
	}
	return read, ""
}

// trim is Java's String.trim.
func trim(s string) string { return strings.TrimFunc(s, func(r rune) bool { return r <= ' ' }) }

// number returns a parser for an integer in [least, most] that is not in except.
func number(least, most int64, except ...int64) func(string) (string, string) {
	return func(v string) (string, string) {
		n, err := strconv.ParseInt(v, 10, 64)
		if err != nil || n < least || n > most || slices.Contains(except, n) {
			return "", fmt.Sprintf("must be a number between %d and %d", least, most)
		}
		return strconv.FormatInt(n, 10), ""
	}
}

func boolean(v string) (string, string) {
	if low := strings.ToLower(v); low == "true" || low == "false" {
		return low, ""
	}
	return "", "must be true or false"
}

func noRemoteStorage(v string) (string, string) {
	v, problem := boolean(v)
	if v == "true" {
		return "", "only false is possible: tiered storage would be each broker's own"
	}
	return v, problem
}

// smallDouble is how Java prints a number below 0.001.
var smallDouble = regexp.MustCompile(`^[1-9]\.[0-9]+E-[0-9]+$`)

func fraction(v string) (string, string) {
	f, err := strconv.ParseFloat(strings.TrimRight(v, "dDfF"), 64)
	if err != nil || !(f >= 0 && f <= 1) {
		return "", "must be a number between 0 and 1"
	}
	if f < 0.001 && smallDouble.MatchString(v) {
		return v, ""
	}

	read := strconv.FormatFloat(f, 'f', -1, 64)
	if !strings.Contains(read, ".") {
		read += ".0"
	}
	return read, ""
}

func oneOf(values ...string) func(string) (string, string) {
	return func(v string) (string, string) {
		if !slices.Contains(values, v) {
			return "", "must be one of " + strings.Join(values, ", ")
		}
		return v, ""
	}
}

// policies reads a cleanup.policy. An empty one keeps all records.
func policies(v string) (string, string) {
	if v == "" {
		return "", ""
	}
	var out []string
	for item := range strings.SplitSeq(v, ",") {
		switch item = trim(item); {
		case item != "compact" && item != "delete":
			return "", "must be made of compact and delete"
		case !slices.Contains(out, item):
			out = append(out, item)
		}
	}
	return strings.Join(out, ","), ""
}

var replicaPair = regexp.MustCompile(`^[0-9]+:[0-9]+$`)

// throttledReplicas reads a list of partition:node (ThrottledReplicaListValidator).
func throttledReplicas(v string) (string, string) {
	items := splitList(v)
	for _, item := range items {
		if !replicaPair.MatchString(item) && (item != "*" || len(items) > 1) {
			return "", "must be * or a list of partition:broker"
		}
	}
	return strings.Join(items, ","), ""
}

func splitList(value string) []string {
	var out []string
	for item := range strings.SplitSeq(value, ",") {
		if item = strings.TrimSpace(item); item != "" {
			out = append(out, item)
		}
	}
	return out
}
