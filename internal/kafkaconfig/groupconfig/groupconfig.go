// Package groupconfig knows Kafka's group configs: their defaults, their bounds and what they mean. The node
// validates them itself, because brokers before Kafka 4 cannot.
package groupconfig

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The configs of share groups.
const (
	OffsetReset    = "share.auto.offset.reset"
	DeliveryLimit  = "share.delivery.count.limit"
	IsolationLevel = "share.isolation.level"
	MaxLocks       = "share.partition.max.record.locks"
	LockDuration   = "share.record.lock.duration.ms"
	Renewal        = "share.renew.acknowledge.enable"
)

// The configs of streams groups.
const (
	InitialDelay = "streams.initial.rebalance.delay.ms"
	Standbys     = "streams.num.standby.replicas"
)

// Suffixes of the member timing configs. The prefix is the group type, such as "share".
const (
	Session   = ".session.timeout.ms"
	Heartbeat = ".heartbeat.interval.ms"
	Interval  = ".assignment.interval.ms"
)

// maxSessions is a broker setting that has no group config.
const maxSessions = "group.share.max.share.sessions"

// maxMembers has Kafka's default of group.TYPE.max.size, by type.
var maxMembers = map[string]int{"share": 200, "streams": math.MaxInt32}

func maxMembersSetting(kind string) string { return "group." + kind + ".max.size" }

// numbers has Kafka's default and bounds of each config that is a number. Brokers' settings replace them.
var numbers = map[string]struct{ usual, least, most int }{
	"consumer" + Session:   {45_000, 45_000, 60_000},
	"consumer" + Heartbeat: {5_000, 5_000, 15_000},
	"consumer" + Interval:  {1_000, 0, 15_000},
	"share" + Session:      {45_000, 45_000, 60_000},
	"share" + Heartbeat:    {5_000, 5_000, 15_000},
	"share" + Interval:     {1_000, 0, 15_000},
	DeliveryLimit:          {5, 2, 10},
	MaxLocks:               {2_000, 100, 4_000},
	LockDuration:           {30_000, 15_000, 60_000},

	"streams" + Session:   {45_000, 45_000, 60_000},
	"streams" + Heartbeat: {5_000, 5_000, 15_000},
	"streams" + Interval:  {1_000, 0, 15_000},
	InitialDelay:          {3_000, 0, math.MaxInt32},
	Standbys:              {0, 0, 2},
}

// choices has the allowed values of the other configs, the default first.
var choices = map[string][]string{
	OffsetReset:    {"latest", "earliest"},
	IsolationLevel: {"read_uncommitted", "read_committed"},
	Renewal:        {"true", "false"},

	DeadLetterCopy:  {"false", "true"},
	DeadLetterTopic: {""}, // or any name
}

// Names returns all configs, sorted.
func Names() []string {
	return slices.Sorted(slices.Values(slices.AppendSeq(slices.Collect(maps.Keys(numbers)), maps.Keys(choices))))
}

// Type returns a config's type, 0 if there is no such config.
func Type(name string) kmsg.ConfigType {
	switch _, number := numbers[name]; {
	case number:
		return kmsg.ConfigTypeInt
	case name == Renewal, name == DeadLetterCopy:
		return kmsg.ConfigTypeBoolean
	case choices[name] != nil:
		return kmsg.ConfigTypeString
	}
	return 0
}

// DefaultSetting returns the broker setting that supplies a numeric config's default.
func DefaultSetting(name string) string { return "group." + name }

func boundSetting(name, bound string) string {
	kind, rest, _ := strings.Cut(name, ".")
	return "group." + kind + "." + bound + "." + strings.TrimPrefix(rest, "num.")
}

// BrokerSettings returns the brokers' settings that a Config reads.
func BrokerSettings() []string {
	all := []string{maxSessions, DeadLetterPrefix, DeadLetterAutoCreate}
	for kind := range maxMembers {
		all = append(all, maxMembersSetting(kind))
	}
	for name := range numbers {
		all = append(all, DefaultSetting(name))
		switch name {
		case InitialDelay:
		case Standbys:
			all = append(all, boundSetting(name, "max"))
		default:
			all = append(all, boundSetting(name, "min"), boundSetting(name, "max"))
		}
	}
	return all
}

// Config is what is in effect for a group. The zero value has Kafka's defaults.
type Config struct {
	Own     map[string]string
	Brokers map[string]string // the brokers' settings, for defaults and bounds
}

func number(text string, otherwise int) int {
	if text == "" {
		return otherwise
	}
	if n, err := strconv.ParseInt(text, 10, 32); err == nil && n >= 0 {
		return int(n)
	}
	return otherwise
}

// Number returns a config that is a number.
func (c Config) Number(name string) int {
	return number(c.Own[name], number(c.Brokers[DefaultSetting(name)], numbers[name].usual))
}

// Duration returns a config that is a number of milliseconds.
func (c Config) Duration(name string) time.Duration {
	return time.Duration(c.Number(name)) * time.Millisecond
}

// Value returns any config.
func (c Config) Value(name string) string {
	if value, set := c.Own[name]; set {
		return value
	}
	if values := choices[name]; values != nil {
		return values[0]
	}
	return strconv.Itoa(c.Number(name))
}

// MaxMembers returns how many members a group of the type share or streams may have.
func (c Config) MaxMembers(kind string) int {
	return number(c.Brokers[maxMembersSetting(kind)], maxMembers[kind])
}

// MaxSessions returns how many share sessions a node may have.
func (c Config) MaxSessions() int { return number(c.Brokers[maxSessions], 2_000) }

// Read validates a value, and returns it as it is stored.
func (c Config) Read(name, value string) (string, error) {
	value = strings.TrimSpace(value)
	if name == DeadLetterTopic {
		return readDeadLetterTopic(value)
	}

	switch Type(name) {
	case 0:
		return "", fmt.Errorf("unknown group config name: %.100s", name)
	case kmsg.ConfigTypeInt:
		return c.readNumber(name, value)
	case kmsg.ConfigTypeBoolean:
		value = strings.ToLower(value)
	}
	if _, ok := Lookback(value); ok && name == OffsetReset || slices.Contains(choices[name], value) {
		return value, nil
	}
	allowed := strings.Join(choices[name], " or ")
	if name == OffsetReset {
		allowed += ", or by_duration:PnDTnHnMn.nS"
	}
	return "", fmt.Errorf("%s must be %s, not %.100q", name, allowed, value)
}

func (c Config) readNumber(name, value string) (string, error) {
	n, err := strconv.ParseInt(value, 10, 32)
	if err != nil {
		return "", fmt.Errorf("%s must be a whole number, not %.100q", name, value)
	}
	low := boundSetting(name, "min")
	high := boundSetting(name, "max")
	if least := number(c.Brokers[low], numbers[name].least); int(n) < least {
		return "", fmt.Errorf("%s must be greater than or equal to %s, which is %d", name, low, least)
	}
	if most := number(c.Brokers[high], numbers[name].most); int(n) > most {
		return "", fmt.Errorf("%s must be less than or equal to %s, which is %d", name, high, most)
	}
	return strconv.Itoa(int(n)), nil
}

// Check returns an error if configs contradict each other.
func (c Config) Check() error {
	for _, kind := range []string{"consumer", "share", "streams"} {
		if c.Number(kind+Session) <= c.Number(kind+Heartbeat) {
			return fmt.Errorf("%s must be greater than %s", kind+Session, kind+Heartbeat)
		}
	}
	return nil
}
