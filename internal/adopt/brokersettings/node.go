package brokersettings

import (
	"math"
	"strconv"
	"strings"

	"lockstep/configs"
	"lockstep/internal/kafkaconfig/synonyms"
)

const (
	keyAutoCreate  = "auto.create.topics.enable"
	keyDelete      = synonyms.DeleteTopicEnable
	keyIdle        = "connections.max.idle.ms"
	keyConnections = "max.connections"
	keyPerAddress  = "max.connections.per.ip"
	keyAddresses   = "max.connections.per.ip.overrides"
	keyBatch       = "message.max.bytes"
	keyRequest     = "socket.request.max.bytes"
	keyMinInSync   = "min.insync.replicas"

	keySecurityProviders = "security.providers"
)

// Translated returns the broker settings from which the nodes' configuration is derived.
func Translated() []string {
	return []string{keyAutoCreate, keyDelete, keyIdle, keyConnections, keyBatch, keyRequest}
}

// Lifted returns the broker limits that Verdict.Lines may raise or remove, because the nodes enforce them.
func Lifted() []string { return []string{keyConnections, keyPerAddress, keyAddresses, keyRequest} }

// IsLifted reports whether Lockstep gives this value to one of the Lifted settings.
func IsLifted(value string) bool {
	return value == "" || value == strconv.Itoa(math.MaxInt32) || value == strconv.FormatInt(int64(configs.MaxFrameBytesCeiling), 10)
}

// The highest values that a node's configuration accepts.
const (
	mostConnections = 1_000_000
	mostIdleSeconds = 24 * 60 * 60
)

// number returns 0 for a setting that is not set.
func (j *judge) number(key string) int64 {
	text := j.move.Settings[key]
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil && text != "" {
		j.note("%s: The value is not an integer, so the nodes keep their default. Kafka does not start with it: correct it, and put a "+
			"comment on a line of its own.", key)
		return 0
	}
	return n
}

func (j *judge) nodeSettings() {
	if strings.EqualFold(j.move.Settings[keyAutoCreate], "false") {
		j.set("topics.auto_create_topics_enable=false")
	}
	if strings.EqualFold(j.move.Settings[keyDelete], "false") {
		j.set("topics.delete_topic_enable=false")
	}
	if n := j.number(keyIdle); n != 0 {
		seconds := min(max(n/1000, 1), mostIdleSeconds)
		if n < 0 { // never
			seconds = mostIdleSeconds
		}
		j.set("limits.idle_timeout=%ds", seconds)
		if seconds != n/1000 {
			j.note("%s: The nodes close an idle connection after %d s, because limits.idle_timeout is between a second and a day. Clients must connect again.", keyIdle, seconds)
		}
	}
	j.connections()
}

// connections moves max.connections to the nodes, and removes the broker's limits, which would also count the node's connections.
func (j *judge) connections() {
	n := j.number(keyConnections)
	if n > mostConnections {
		j.note("%s: A node needs a limit, and keeps its default. Set limits.max_connections, up to %d, if it has more clients.", keyConnections, mostConnections)
	} else if n > 0 {
		j.set("limits.max_connections=%d", n)
	}
	none := strconv.Itoa(math.MaxInt32)
	for key, lifted := range map[string]string{keyConnections: none, keyPerAddress: none, keyAddresses: ""} {
		if value := j.move.Settings[key]; value != "" && value != lifted {
			j.verdict.Lines[key] = lifted
		}
	}
}
