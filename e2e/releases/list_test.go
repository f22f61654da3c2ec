//go:build e2e

package releases

import (
	"slices"
	"strings"
)

// release is one version of a client library.
type release struct {
	library string
	version string
	year    int
	// bug is the bug about leaders, epochs or coordinators that this release has, by the changelog of a later one.
	bug string
}

// name is that of the application, and of its topic, its consumer group and its transactional id.
func (r release) name() string { return r.library + "-" + r.version }

// A role is a part of an application that must continue by itself.
const (
	producer     = "producer"
	consumer     = "consumer"
	transactions = "transactions"
	// These two report the records of the topic that is deleted. The second producer is a client of its own, but the
	// consumer reads both topics.
	secondProducer = "second-producer"
	secondConsumer = "second-consumer"
)

func (r release) roles() []string {
	roles := []string{producer, consumer, secondProducer, secondConsumer}
	if r.library == "kafka-go" || r.name() == "kafka-python-2.0.2" {
		return roles
	}
	return append(roles, transactions)
}

// allReleases has every minor release of librdkafka since 1.9, a release of each other library from each year
// since 2022, and the releases with bugs. README.md names the years and the numbers in which a library had no release.
var allReleases = []release{
	{"librdkafka", "1.9.2", 2022, "can fail an assertion if it bumps its producer epoch without a coordinator (#4020)"},
	{"librdkafka", "2.0.2", 2023, ""},
	{"librdkafka", "2.1.0", 2023, "can crash when it asks for the leader epoch of an error about a missing topic (#4245)"},
	{"librdkafka", "2.1.1", 2023, "can follow a leader with a stale epoch (#4680)"},
	{"librdkafka", "2.2.0", 2023, "can repeat OffsetForLeaderEpoch for ever after quick changes of leader (#4433)"},
	{"librdkafka", "2.3.0", 2023, "can repeat Metadata for ever (#4679), and ignores a leader without an epoch (#4796)"},
	{"librdkafka", "2.4.0", 2024, "ignores a new leader in the same epoch (#4804)"},
	{"librdkafka", "2.5.3", 2024, "ignores a new leader in the same epoch (#4804)"},
	{"librdkafka", "2.6.1", 2024, "ignores a new leader in the same epoch (#4804)"},
	{"librdkafka", "2.8.0", 2025, "does not look for the coordinator while Metadata waits for an unreachable broker (#4970)"},
	{"librdkafka", "2.10.1", 2025, ""},
	{"librdkafka", "2.11.1", 2025, ""},
	{"librdkafka", "2.12.1", 2025, ""},
	{"librdkafka", "2.13.2", 2026, ""},
	{"librdkafka", "2.14.2", 2026, ""},
	{"librdkafka", "2.15.1", 2026, ""},
	{"librdkafka", "2.16.0", 2026, ""},

	{"Java", "3.0.0", 2021, "keeps the leader epoch of a deleted topic (KAFKA-13488)"},
	{"Java", "3.2.3", 2022, ""},
	{"Java", "3.6.1", 2023, ""},
	{"Java", "3.8.1", 2024, ""},
	{"Java", "4.1.0", 2025, ""},
	{"Java", "4.3.1", 2026, ""},

	{"franz-go", "1.7.0", 2022, "uses the partition's epoch for offsets that it is assigned (fixed in 1.13.3)"},
	{"franz-go", "1.15.3", 2023, ""},
	{"franz-go", "1.17.0", 2024, ""},
	{"franz-go", "1.20.5", 2025, "commits no marked record whose epoch is -1 (fixed in 1.20.6)"},
	{"franz-go", "1.21.6", 2026, "mishandles a hint that names the same leader without a newer epoch (fixed in 1.21.7)"},
	{"franz-go", "1.22.2", 2026, "mishandles a leader that is missing from the list of brokers (#1527)"},
	{"franz-go", "1.22.5", 2026, ""},

	{"sarama", "1.37.2", 2022, ""},
	{"sarama", "1.38.1", 2023, "can repeat FindCoordinator for ever (#2427)"},
	{"sarama", "1.43.3", 2024, "does not resume a partition that had no leader (#3101)"},
	{"sarama", "1.46.3", 2025, ""},
	{"sarama", "1.61.0", 2026, "mishandles a move of the coordinator (#3769), and lets leader epochs fall (#3812)"},
	{"sarama", "1.62.0", 2026, ""},

	{"kafka-go", "0.4.38", 2022, ""},
	{"kafka-go", "0.4.47", 2023, ""},
	{"kafka-go", "0.4.49", 2025, ""},
	{"kafka-go", "0.4.51", 2026, ""},

	{"kafka-python", "2.0.2", 2020, ""},
	{"kafka-python", "2.2.15", 2025, ""},
	{"kafka-python", "3.0.2", 2026, "gives its coordinator up after every error of a heartbeat (#3082)"},
	{"kafka-python", "3.0.13", 2026, ""},

	{"aiokafka", "0.8.0", 2022, ""},
	{"aiokafka", "0.10.0", 2023, ""},
	{"aiokafka", "0.12.0", 2024, "does not look for a new transaction coordinator (fixed in 0.13.0)"},
	{"aiokafka", "0.13.0", 2026, "fails when its transaction coordinator is down (fixed in 0.14.0)"},
	{"aiokafka", "0.15.0", 2026, ""},

	{"KafkaJS", "2.2.3", 2022, ""},
	{"KafkaJS", "2.2.4", 2023, ""},
}

// releasesNamed returns the releases with these names, which are separated by spaces.
func releasesNamed(names string) []release {
	return slices.DeleteFunc(slices.Clone(allReleases), func(r release) bool { return !slices.Contains(strings.Fields(names), r.name()) })
}

// intermittent lists the clients that stop on Kafka in some runs and not in others, with the step, or "" for any step. One run on
// Kafka is no oracle for them, so they need not continue. They must still lose no record. Add a client only after it has
// stopped on Kafka.
var intermittent = map[part]string{
	// It gives up on AddPartitionsToTxn while the previous transaction is being completed, and then blocks for minutes.
	"franz-go-1.7.0 transactions": "",
	// After a change of its coordinator, it may need minutes to rejoin.
	"kafka-python-3.0.2 consumer":        "",
	"kafka-python-3.0.2 second-consumer": "",
	// They wait for the coordinator that is down, unless the kill fails one of their requests.
	"aiokafka-0.8.0 transactions":  "kill",
	"aiokafka-0.10.0 transactions": "kill",
	"aiokafka-0.12.0 transactions": "kill",
}

func (p part) intermittentIn(step string) bool {
	only, listed := intermittent[p]
	return listed && (only == "" || only == step)
}
