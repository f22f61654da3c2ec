package restore

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/access"
	"lockstep/fsm/consumers"
	"lockstep/internal/backup/format"
	"lockstep/internal/security/aclsync"
	"lockstep/kafkawire"
)

// rulesEntryBytes is the approximate size of each Raft entry that carries restored ACLs, quotas and users.
const rulesEntryBytes = 32 << 10

// RuleReport tells the operator what a plan does to the rules (ACLs, quotas, users and group configs), in one line for each rule.
type RuleReport struct {
	// Revision is the revision of the cluster's rules when the plan was made. Later changes are not overwritten.
	Revision uint64   `json:"revision"`
	Restored []string `json:"return,omitempty"` // rules to restore, because the cluster lacks them
	Kept     []string `json:"stay,omitempty"`   // rules to keep, although the restore point differs
}

// targetMetadata is the current metadata of the cluster that is restored into.
type targetMetadata struct {
	access        *fsm.Access
	directRules   aclsync.DirectRules // the quotas and users that were set on a broker directly
	groupConfigs  map[string]map[string]string
	adoptedTopics map[string]adoptedTopic
	finalEnds     []fsm.FinalEnds
	featureLevel  int
	authorizer    fsm.Authorizer
	hasNoTopics   bool
	isShareGroup  map[string]bool // by group name; it has every existing group
}

func (r *Restorer) readTargetMetadata(ctx context.Context) (meta targetMetadata, err error) {
	err = r.cfg.Access.ReadCatalog(ctx, func(c *fsm.Catalog) {
		meta = targetMetadata{access: c.Access.Clone(), groupConfigs: maps.Clone(c.Consumers.Configs),
			adoptedTopics: make(map[string]adoptedTopic), hasNoTopics: len(c.Topics) == 0, finalEnds: c.FinalEnds(), authorizer: c.Authorizer}
		meta.featureLevel = c.FeatureLevel
		meta.isShareGroup = make(map[string]bool, len(c.Consumers.Groups))
		for name, g := range c.Consumers.Groups {
			meta.isShareGroup[name] = g.Shared != nil
		}
		for _, t := range c.Topics {
			if t.Adopted != nil && t.State != fsm.TopicDeleting {
				meta.adoptedTopics[t.Name] = adoptedTopic{id: t.ID, logs: t.Adopted, clientView: *cmp.Or(t.KnownAs, new(fsm.KnownAs)),
					point: t.RestoredFrom, hasFullReplica: r.cfg.HasFullReplica}
			}
		}
	})
	return meta, err
}

// missingRules returns the restore point's rules that the cluster does not have, in the order in which they must be created.
func (r *Restorer) missingRules(ctx context.Context, meta *targetMetadata, req Request, s *format.State, planRevision uint64) (all fsm.RestoreAccess, err error) {
	if req.Topic != "" {
		return all, nil
	}
	if len(s.Quotas) > 0 || len(s.Users) > 0 && !req.WithoutUsers {
		if meta.directRules, err = r.cfg.Access.ReadDirectRules(ctx); err != nil {
			return all, err
		}
	}
	all.PlanRevision = planRevision
	all.ACLs = slices.Collect(maps.Keys(s.ACLs))
	denyFirst := func(acl kafkawire.ACL) int { return cmp.Compare(acl.Permission, int8(kmsg.ACLPermissionTypeDeny)) }
	slices.SortFunc(all.ACLs, func(a, b kafkawire.ACL) int { return denyFirst(a) - denyFirst(b) })
	for q, value := range s.Quotas {
		if !meta.directRules.HasQuota(q) {
			all.Quotas = append(all.Quotas, kafkawire.QuotaChange{Quota: q, Value: value})
		}
	}
	for user, encrypted := range s.Users {
		if !req.WithoutUsers && !meta.directRules.HasUser(user.Name) {
			all.Users = append(all.Users, fsm.EncryptedUser{User: user, Encrypted: []byte(encrypted)})
		}
	}
	slices.SortFunc(all.Users, func(a, b fsm.EncryptedUser) int { return cmp.Compare(a.User.Name, b.User.Name) })
	return meta.access.Missing(all), nil
}

func aclLine(acl kafkawire.ACL) string { return "ACL " + acl.String() }
func quotaLine(c kafkawire.QuotaChange) string {
	return fmt.Sprintf("quota %s = %s", c.Quota, formatQuota(c.Value))
}
func userLine(u fsm.EncryptedUser) string { return "user " + u.User.String() }
func configsLine(group format.Bytes) string {
	return fmt.Sprintf("configs of group %.100q", string(group))
}
func formatQuota(v float64) string { return strconv.FormatFloat(v, 'f', -1, 64) }

// planRules decides which rules are restored and which are kept. It returns an error if the cluster cannot accept them.
func (r *Restorer) planRules(ctx context.Context, p *Plan, s *format.State, meta targetMetadata) error {
	missing, err := r.missingRules(ctx, &meta, p.Request, s, meta.access.Revision)
	switch {
	case err != nil:
		return err
	case missing.Len() > 0 && meta.access.RuleCount()+missing.Len() > access.MaxRules:
		return fmt.Errorf("%w, the cluster has %d of them, and the restore would add %d: delete some first, or pass --topic, which restores none",
			access.ErrTooMany, meta.access.RuleCount(), missing.Len())
	}
	rules := &RuleReport{Revision: meta.access.Revision}
	for _, acl := range missing.ACLs {
		rules.Restored = append(rules.Restored, aclLine(acl))
	}
	for _, c := range missing.Quotas {
		rules.Restored = append(rules.Restored, quotaLine(c))
	}
	for _, u := range missing.Users {
		if err := r.cfg.Access.CheckDecryptable(u); err != nil {
			return fmt.Errorf("the user %s: %w; give every node the old cluster's scram.key_file, or pass --without-users", u.User, err)
		}
		rules.Restored = append(rules.Restored, userLine(u))
		if meta.access.Users[u.User].Deleted {
			p.Warnings = append(p.Warnings, userLine(u)+" was deleted in this cluster, and is restored with its old password: "+
				"--without-users prevents that")
		}
	}
	if p.Request.Topic == "" {
		rules.Kept = meta.differences(s, p.Request, missing)
	}
	for _, group := range groupsToRestore(p, s, meta.hasNoTopics) {
		if current := meta.groupConfigs[string(group)]; current == nil {
			rules.Restored = append(rules.Restored, configsLine(group))
		} else if !maps.Equal(current, s.GroupConfigs[group]) {
			rules.Kept = append(rules.Kept, fmt.Sprintf("%s: %.100q, but the restore point has %.100q", configsLine(group), current, s.GroupConfigs[group]))
		}
	}
	slices.Sort(rules.Restored)
	slices.Sort(rules.Kept)
	p.Rules = rules
	return nil
}

// differences lists the cluster's rules that are kept although the restore point has another value or does not have them.
func (c *targetMetadata) differences(s *format.State, req Request, missing fsm.RestoreAccess) (lines []string) {
	const (
		directSuffix = ": it was set on a broker directly"
		newSuffix    = ": it is missing from the restore point"
	)
	for acl, rule := range c.access.ACLs {
		if !rule.Deleted && !s.ACLs[acl] {
			lines = append(lines, aclLine(acl)+newSuffix)
		}
	}
	for q, rule := range c.access.Quotas {
		line := quotaLine(kafkawire.QuotaChange{Quota: q, Value: rule.Value})
		if backedUp, known := s.Quotas[q]; !rule.Deleted && !known {
			lines = append(lines, line+newSuffix)
		} else if !rule.Deleted && backedUp != rule.Value {
			lines = append(lines, line+": the restore point has "+formatQuota(backedUp))
		}
	}
	for q := range s.Quotas {
		if c.directRules.HasQuota(q) {
			lines = append(lines, "quota "+q.String()+directSuffix)
		}
	}
	if req.WithoutUsers {
		return lines
	}
	restored := make(map[kafkawire.User]bool)
	for _, u := range missing.Users {
		restored[u.User] = true
	}
	for u, rule := range c.access.Users {
		if _, known := s.Users[u]; !rule.Deleted && !known {
			lines = append(lines, "user "+u.String()+newSuffix)
		}
	}
	for u, backedUp := range s.Users {
		switch rule := c.access.Users[u]; {
		case restored[u], rule.Encrypted == string(backedUp):
		case rule.Encrypted != "":
			lines = append(lines, "user "+u.String()+": its password was set again after the restore point")
		case c.directRules.HasUser(u.Name):
			lines = append(lines, "user "+u.String()+directSuffix)
		default:
			lines = append(lines, fmt.Sprintf("user %.100q: it does not get the restore point's credential for SCRAM-SHA-%d", u.Name, 256*int(u.Mechanism)))
		}
	}
	return lines
}

// groupTypeConflicts warns about groups whose offsets cannot be restored, because a group of the other type now has their name.
func (c *targetMetadata) groupTypeConflicts(topic string, offsets []fsm.AdoptedOffset) (warnings []string) {
	conflicts := make(map[string]bool)
	for _, o := range offsets {
		if share, exists := c.isShareGroup[string(o.Group)]; exists && share != o.Share {
			conflicts[string(o.Group)] = true
		}
	}
	for _, group := range slices.Sorted(maps.Keys(conflicts)) {
		backupType := "share"
		currentType := "consumer"
		if c.isShareGroup[group] {
			backupType, currentType = currentType, backupType
		}
		warnings = append(warnings, fmt.Sprintf("%s group %.100q gets no offsets of topic %s, because the cluster has a %s group of "+
			"the same name: delete the cluster's group first", backupType, group, topic, currentType))
	}
	return warnings
}

// groupsToRestore returns the groups whose configs are restored. A restore of one topic takes only the groups that read this
// topic, unless allGroups is set: for a cluster without topics, or if the caller filters the groups by the plan's RuleReport.
func groupsToRestore(p *Plan, s *format.State, allGroups bool) []format.Bytes {
	if len(p.Topics) == 0 {
		return nil
	}
	groups := slices.Sorted(maps.Keys(s.GroupConfigs))
	if allGroups || p.Request.Topic == "" {
		return groups
	}
	readers := groupsByTopic(s)[p.Topics[0].ID]
	return slices.DeleteFunc(groups, func(group format.Bytes) bool { return !readers[group] })
}

// omits reports whether a rule must be skipped, because the operator did not see it in the plan. An older build's plan has no
// RuleReport, and all its rules are restored.
func (r *RuleReport) omits(line string) bool {
	if r == nil {
		return false
	}
	_, listed := slices.BinarySearch(r.Restored, line)
	return !listed
}

// groupConfigs returns the group configs to restore. The catalog does not overwrite configs that were set meanwhile.
func groupConfigs(p *Plan, s *format.State) (configs []consumers.GroupConfig) {
	for _, group := range groupsToRestore(p, s, p.Rules != nil) {
		if !p.Rules.omits(configsLine(group)) {
			configs = append(configs, consumers.GroupConfig{Group: []byte(group), Set: s.GroupConfigs[group]})
		}
	}
	return configs
}

// restoreAccess restores ACLs, quotas and users. It runs before any topic is restored, so that none is ever unprotected.
func (r *Restorer) restoreAccess(ctx context.Context, p *Plan, s *format.State) error {
	ctx, cancel := context.WithTimeout(ctx, 2*maxPause)
	defer cancel()
	meta, err := r.readTargetMetadata(ctx)
	if err != nil {
		return err
	}
	all, err := r.missingRules(ctx, &meta, p.Request, s, cmp.Or(p.Rules, new(RuleReport)).Revision)
	if err != nil {
		return err
	}
	all.ACLs = slices.DeleteFunc(all.ACLs, func(acl kafkawire.ACL) bool { return p.Rules.omits(aclLine(acl)) })
	all.Quotas = slices.DeleteFunc(all.Quotas, func(c kafkawire.QuotaChange) bool { return p.Rules.omits(quotaLine(c)) })
	all.Users = slices.DeleteFunc(all.Users, func(u fsm.EncryptedUser) bool { return p.Rules.omits(userLine(u)) })
	return r.cfg.Access.RestoreAccess(ctx, splitIntoEntries(all))
}

// splitIntoEntries splits rules into Raft entries. The credentials of a user stay in one entry.
func splitIntoEntries(all fsm.RestoreAccess) (parts []fsm.RestoreAccess) {
	bytesLeft := 0
	entryFor := func(rule any, sameEntry bool) *fsm.RestoreAccess {
		if bytesLeft <= 0 && !sameEntry {
			parts = append(parts, fsm.RestoreAccess{PlanRevision: all.PlanRevision})
			bytesLeft = rulesEntryBytes
		}
		text, _ := json.Marshal(rule) // cannot fail: the rule was decoded from JSON
		bytesLeft -= len(text)
		return &parts[len(parts)-1]
	}
	for _, acl := range all.ACLs {
		part := entryFor(acl, false)
		part.ACLs = append(part.ACLs, acl)
	}
	for _, c := range all.Quotas {
		part := entryFor(c, false)
		part.Quotas = append(part.Quotas, c)
	}
	for i, u := range all.Users {
		part := entryFor(u, i > 0 && all.Users[i-1].User.Name == u.User.Name)
		part.Users = append(part.Users, u)
	}
	return parts
}
