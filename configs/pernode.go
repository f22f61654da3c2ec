package configs

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
)

// perNodeKeys are the settings in which {id} stands for node.id, so that all nodes can share
// one file or one environment.
var perNodeKeys = []string{
	"node.rack", "listeners", "advertised_listeners", "ssl.cert_file", "ssl.key_file",
	"broker.bootstrap_server", "broker.client_server", "broker.listeners",
	"raft.listen", "raft.advertise", "raft.tls.cert_file", "raft.tls.key_file",
	"admin.listen", "admin.tls.cert_file", "admin.tls.key_file",
}

var (
	// Other braces are text: a rack or a path may have them.
	mentionsID = regexp.MustCompile(`(?i)\{[^{}]*\bid\b[^{}]*\}`)
	sumWithID  = regexp.MustCompile(`(?i)^\{\s*(?:(\d{1,9})\s*\+\s*)?id\s*(?:([+-])\s*(\d{1,9})\s*)?\}$`)
)

// expandID replaces {id}, {id+N}, {id-N} and {N+id} in the value of a key.
func expandID(path, text string, id int32) (string, error) {
	if !slices.Contains(perNodeKeys, path) {
		return text, nil
	}
	var err error
	text = mentionsID.ReplaceAllStringFunc(text, func(form string) string {
		m := sumWithID.FindStringSubmatch(form)
		if m == nil {
			err = fmt.Errorf("%q is not a form of the node's id: write {id}, {id+30090} or {id-1}", form)
			return form
		}
		// A part that is left out counts as 0.
		before, _ := strconv.ParseInt(m[1], 10, 64)
		after, _ := strconv.ParseInt(m[2]+m[3], 10, 64)
		// Validate reports a missing id.
		sum := before + int64(max(id, 1)) + after
		if sum < 0 {
			err = fmt.Errorf("%q is below 0 for node %d: subtract less", form, id)
		}
		return strconv.FormatInt(sum, 10)
	})
	return text, err
}
