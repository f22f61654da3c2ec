package brokersettings

import "slices"

// ofEveryBroker are settings that a broker has whatever its operator wants: Kafka needs an id, and the node turns the
// verification off.
var ofEveryBroker = []string{"node.id", "broker.id", "transaction.partition.verification.enable"}

// Ignored says what a cluster does instead of obeying a setting that a running broker reports, and what to do. It returns "" if
// the setting is obeyed. listeners are the names of the broker's listeners.
func Ignored(key, value string, listeners []string) string {
	switch e := lookup(key, listeners); {
	case slices.Contains(ofEveryBroker, key):
		return ""
	case e.treatment == Unknown:
		return "The nodes do not know it. Check whether clients rely on it."
	case (e.treatment == Lost || e.treatment == Copied) && e.changes(value):
		return e.change
	}
	return ""
}
