package standalone

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"lockstep/internal/broker"
	"lockstep/internal/sys/finding"
)

const (
	groupPrefix = "group/"
	// longestName bounds a group's name in the State and in messages. Kafka allows 32 KiB.
	longestName = 255
	// namedInStatus bounds the groups in a finding, which is part of every announcement. The log names them all.
	namedInStatus = 50
)

// Group is what an operator must know about a group before the broker goes on alone. The State has none for most groups.
type Group struct {
	// Outdated says why the broker's offsets are not current. It is empty if they are.
	Outdated string `json:"outdated,omitempty"`
	// Streams is set for the groups of Flushed.Streams.
	Streams bool `json:"streams,omitempty"`
}

type groupNote struct {
	Group
	failingSince time.Time // zero if status is not to show the group
}

// shortName keeps long names apart by a checksum.
func shortName(group string) string {
	if len(group) <= longestName {
		return group
	}
	return fmt.Sprintf("%s... (checksum %08x)", strings.ToValidUTF8(group[:longestName], ""), crc32.ChecksumIEEE([]byte(group)))
}

// noteAbout leaves two causes out of status. Other findings explain a partition that is not served, and a broker that is too old for
// a share group could not serve that group anyway.
func (c *groupsCopy) noteAbout(g *group) (n groupNote) {
	n.Streams = c.mustBeConverted(g)
	switch err := g.copy.err; {
	case err != nil:
		n.Outdated = fmt.Sprintf("%.300s", oneLine(err))
		if !g.isShare || !errors.Is(err, broker.ErrUnsupported) {
			n.failingSince = g.copy.failingSince
		}
	case g.isUnserved():
		n.Outdated = "the node did not serve all of the group's partitions"
	}
	return n
}

func (c *groupsCopy) mustBeConverted(g *group) bool {
	return g.isStreams && len(g.committed) > 0 && g.copy.protocol != broker.StreamsProtocol && !c.convertsToStreams
}

// addRows adds the records of groups that differ from the broker's rows. A record of an earlier run stays until every group has had
// a turn.
func (c *groupsCopy) addRows(s *stateCopy, changes map[string][]byte) {
	want := make(map[string][]byte)
	complete := true
	for i := range c.shards {
		complete = complete && c.shards[i].notes != nil
		for name, n := range c.shards[i].notes {
			want[groupPrefix+shortName(name)] = encode(n.Group)
		}
	}

	for key, value := range want {
		if !slices.Equal(value, s.rows[key]) {
			changes[key] = value
		}
	}
	for key := range s.groupKeys {
		if complete && want[key] == nil {
			changes[key] = nil
		}
	}
}

func decodeGroups(rows map[string][]byte) (groups map[string]Group, err error) {
	for key, value := range rows {
		name, isGroup := strings.CutPrefix(key, groupPrefix)
		if !isGroup {
			continue
		}
		var g Group
		if err := json.Unmarshal(value, &g); err != nil {
			return nil, damaged(key, err)
		}
		if groups == nil {
			groups = make(map[string]Group)
		}
		groups[name] = g
	}
	return groups, nil
}

// reportGroups updates the finding about the groups that have kept failing, and logs each of them once.
func (k *Keeper) reportGroups() {
	failing := make(map[string]string)
	for i := 0; k.copy != nil && i < shards; i++ {
		for name, n := range k.copy.groups.shards[i].notes {
			if !n.failingSince.IsZero() && time.Since(n.failingSince) >= warnAfter {
				failing[shortName(name)] = n.Outdated
			}
		}
	}
	if maps.Equal(failing, k.failing) {
		return
	}

	names := slices.Sorted(maps.Keys(failing))
	for _, name := range names {
		if _, logged := k.failing[name]; !logged {
			k.log.Warn("the broker's copy of a group's offsets is not current", "group", strconv.Quote(name), "error", failing[name])
		}
	}
	k.failing = failing
	if len(names) == 0 {
		k.groupFindings.Set(nil)
		return
	}

	list := fmt.Sprintf("%q", names[:min(len(names), namedInStatus)])
	if more := len(names) - namedInStatus; more > 0 {
		list += fmt.Sprintf(" and %d more, which the node's log names,", more)
	}
	k.groupFindings.Set([]finding.Finding{finding.New(finding.BrokerCannotGoAlone,
		"its broker could not go on alone, because its offsets of the groups %s are not current: %s", list, failing[names[0]])})
}
