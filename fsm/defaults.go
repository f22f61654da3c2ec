package fsm

import "github.com/twmb/franz-go/pkg/kerr"

// maxDefaultsBytes bounds the names and values in Defaults.
const maxDefaultsBytes = 64 << 10

// BansLevel is the feature level from which the catalog keeps Bans.
const BansLevel = 15

// Bans is the set of things that no node allows, because some member forbids them. It is replicated, so that a ban holds while
// that member is down.
type Bans uint8

const (
	BanTopicDeletion     Bans = 1 << iota // clients may not delete topics
	BanAdminWithoutLogin                  // Kafka clients log in, so the admin port must not serve everybody
)

// Defaults are the cluster-wide broker defaults, kept here because a broker loses its copy with its disk. They are replaced,
// never modified, and need feature level MajorityLevel.
type Defaults struct {
	Revision uint64 `json:"revision,omitempty"` // counts the changes
	// Set are the dynamic defaults that every broker shall have, by the name of the broker's setting.
	Set map[string]string `json:"set,omitempty"`
	// InForce are the effective defaults that decide what is deleted, by topic setting name. No node uses a value that deletes
	// more. The timestamp limits are here too, if the cluster has had a broker older than Kafka 4.
	InForce map[string]string `json:"in_force,omitempty"`
	// TakenOver says that the brokers' earlier dynamic defaults were copied into Set.
	TakenOver bool `json:"taken_over,omitempty"`
	Bans      Bans `json:"bans,omitempty"`
}

// ReplaceDefaults replaces the catalog's defaults, if their revision still equals Defaults.Revision (compare-and-set).
type ReplaceDefaults struct {
	Defaults Defaults `json:"defaults"`
}

func (d *Defaults) size() (n int) {
	for _, settings := range []map[string]string{d.Set, d.InForce} {
		for name, value := range settings {
			n += len(name) + len(value)
		}
	}
	return n
}

func (c *Catalog) replaceDefaults(d Defaults) Result {
	switch {
	case c.FeatureLevel < MajorityLevel:
		return rejected(kerr.InvalidRequest.Code, "this needs feature level %d", MajorityLevel)
	case d.Bans != 0 && c.FeatureLevel < BansLevel:
		return rejected(kerr.InvalidRequest.Code, "a ban needs feature level %d", BansLevel)
	case d.Revision != c.Defaults.Revision:
		return rejected(CodeStaleRevision, "the cluster's defaults are at revision %d, not %d", c.Defaults.Revision, d.Revision)
	case d.size() > maxDefaultsBytes:
		return rejected(kerr.InvalidConfig.Code, "the cluster's defaults have at most %d bytes: delete some", maxDefaultsBytes)
	}
	d.Revision++
	c.Defaults = d
	return Result{}
}
