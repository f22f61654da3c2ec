package topicdefaults

import (
	"maps"
	"math"
	"strconv"
	"strings"
	"time"

	"lockstep/internal/kafkaconfig/synonyms"
)

// The keys of pseudo-entries in the settings that nodes exchange. They are not topic configs.
const (
	refusedCodecs = "lockstep.refused.codecs"
	hasLogins     = "lockstep.logins"
)

// maxOffsetsMinutes is a century. Kafka accepts more minutes than a time.Duration can hold.
const maxOffsetsMinutes = 100 * 365 * 24 * 60

// withNodeSettings adds pseudo-entries to the local broker's settings, for what all nodes must refuse because this one does. It also
// replaces a setting that the node overrides, so that nobody compares or relies on a value that has no effect.
func (d *Defaults) withNodeSettings(settings map[string]string) map[string]string {
	all := make(map[string]string)
	maps.Copy(all, settings)

	if refused := d.cfg.RefusedCodecs(); len(refused) > 0 {
		all[refusedCodecs] = strings.Join(refused, ",")
	}
	if d.cfg.DisablesDeletion != nil && d.cfg.DisablesDeletion() {
		all[synonyms.DeletionDisabled] = "true"
	}
	if d.cfg.HasLogins {
		all[hasLogins] = "true"
	}
	if kept := d.cfg.OffsetsRetention; kept > 0 {
		all[synonyms.OffsetsRetention] = strconv.Itoa(int(math.Ceil(kept.Minutes())))
	}
	return all
}

// offsetsRetention returns 0 if a broker's value is unknown, because that may be the longest.
func (k knowledge) offsetsRetention() time.Duration {
	var longest int64
	for _, id := range k.brokers {
		minutes, err := strconv.ParseInt(k.nodes[id][synonyms.OffsetsRetention], 10, 64)
		if err != nil || minutes < 1 {
			return 0
		}
		longest = max(longest, minutes)
	}
	return time.Duration(min(longest, maxOffsetsMinutes)) * time.Minute
}
