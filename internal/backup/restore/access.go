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

// rulesEntryBytes is the approximate size of each Raft entry that carries restored rules (ACLs, quotas and users).
const rulesEntryBytes = 32 << 10

// Rules lists what a plan does to ACLs, quotas, users and group configs, as lines for the operator with quoted names.
type Rules struct {
	// Revision is the revision of the cluster's rules when the plan was made. Later changes are not overwritten.
	Revision uint64   `json:"revision"`
	Return   []string `json:"return,omitempty"` // rules to restore, because the cluster lacks them
	Stay     []string `json:"stay,omitempty"`   // rules to keep, although the restore point differs
}

// targetMetadata is the current metadata of the cluster that is restored into.
type targetMetadata struct {
	access       *fsm.Access
	onBrokers    aclsync.OnBrokers
	groupConfigs map[string]map[string]string
	adopted      map[string]adoptedTopic
	noTopics     bool
	isShareGroup map[string]bool // by group name; it has every existing group
}

func (r *Restorer) readTargetMetadata(ctx context.Context) (meta targetMetadata, err error) {
	err = r.cfg.Access.ReadCatalog(ctx, func(c *fsm.Catalog) {
		meta = targetMetadata{access: c.Access.Clone(), groupConfigs: maps.Clone(c.Consumers.Configs),
			adopted: make(map[string]adoptedTopic), noTopics: len(c.Topics) == 0}
		meta.isShareGroup = make(map[string]bool, len(c.Consumers.Groups))
		for name, g := range c.Consumers.Groups {
			meta.isShareGroup[name] = g.Shared != nil
		}
		for _, t := range c.Topics {
			if t.Adopted != nil && t.State != fsm.TopicDeleting {
				meta.adopted[t.Name] = adoptedTopic{id: t.ID, logs: t.Adopted, knownAs: *cmp.Or(t.KnownAs, new(fsm.KnownAs)),
					hasFullReplica: r.cfg.Whole}
			}
		}
	})
	return meta, err
}

// missingRules returns the restore point's rules that the cluster does not have, in the order in which they must be created.
func (r *Restorer) missingRules(ctx context.Context, meta *targetMetadata, req Request, s *format.State, since uint64) (all fsm.RestoreAccess, err error) {
	if req.Topic != "" {
		return all, nil
	}
	if len(s.Quotas) > 0 || len(s.Users) > 0 && !req.WithoutUsers {
		if meta.onBrokers, err = r.cfg.Access.OnBrokers(ctx); err != nil {
			return all, err
		}
	}
	all.Since, all.ACLs = since, slices.Collect(maps.Keys(s.ACLs))
	denyFirst := func(acl kafkawire.ACL) int { return cmp.Compare(acl.Permission, int8(kmsg.ACLPermissionTypeDeny)) }
	slices.SortFunc(all.ACLs, func(a, b kafkawire.ACL) int { return denyFirst(a) - denyFirst(b) })
	for q, value := range s.Quotas {
		if !meta.onBrokers.HasQuota(q) {
			all.Quotas = append(all.Quotas, kafkawire.QuotaChange{Quota: q, Value: value})
		}
	}
	for user, encrypted := range s.Users {
		if !req.WithoutUsers && !meta.onBrokers.HasUser(user.Name) {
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
	case missing.Len() > 0 && meta.access.Live()+missing.Len() > access.MaxRules:
		return fmt.Errorf("%w; it has %d, and %d would be restored: delete some first, or pass --topic",
			access.ErrTooMany, meta.access.Live(), missing.Len())
	}
	rules := &Rules{Revision: meta.access.Revision}
	for _, acl := range missing.ACLs {
		rules.Return = append(rules.Return, aclLine(acl))
	}
	for _, c := range missing.Quotas {
		rules.Return = append(rules.Return, quotaLine(c))
	}
	for _, u := range missing.Users {
		if err := r.cfg.Access.Opens(u); err != nil {
			return fmt.Errorf("the user %s: %w; give every node the old cluster's scram.key_file, or pass --without-users", u.User, err)
		}
		if rules.Return = append(rules.Return, userLine(u)); meta.access.Users[u.User].Deleted {
			p.Warnings = append(p.Warnings, userLine(u)+" was deleted in this cluster, and is restored with its old password: "+
				"--without-users prevents that")
		}
	}
	if p.Request.Topic == "" {
		rules.Stay = meta.differences(s, p.Request, missing)
	}
	for _, group := range groupsToRestore(p, s, meta.noTopics) {
		if has := meta.groupConfigs[string(group)]; has == nil {
			rules.Return = append(rules.Return, configsLine(group))
		} else if !maps.Equal(has, s.GroupConfigs[group]) {
			rules.Stay = append(rules.Stay, fmt.Sprintf("%s: %.100q, and at the point %.100q", configsLine(group), has, s.GroupConfigs[group]))
		}
	}
	slices.Sort(rules.Return)
	slices.Sort(rules.Stay)
	p.Rules = rules
	return nil
}

// differences lists the cluster's rules that are kept although the restore point has another value or does not have them.
func (c *targetMetadata) differences(s *format.State, req Request, missing fsm.RestoreAccess) (lines []string) {
	const onBroker, isNew = ": it was set on a broker directly", ": it is missing from the point"
	for acl, has := range c.access.ACLs {
		if !has.Deleted && !s.ACLs[acl] {
			lines = append(lines, aclLine(acl)+isNew)
		}
	}
	for q, has := range c.access.Quotas {
		line := quotaLine(kafkawire.QuotaChange{Quota: q, Value: has.Value})
		if was, known := s.Quotas[q]; !has.Deleted && !known {
			lines = append(lines, line+isNew)
		} else if !has.Deleted && was != has.Value {
			lines = append(lines, line+": at the point "+formatQuota(was))
		}
	}
	for q := range s.Quotas {
		if c.onBrokers.HasQuota(q) {
			lines = append(lines, "quota "+q.String()+onBroker)
		}
	}
	if req.WithoutUsers {
		return lines
	}
	restored := make(map[kafkawire.User]bool)
	for _, u := range missing.Users {
		restored[u.User] = true
	}
	for u, has := range c.access.Users {
		if _, known := s.Users[u]; !has.Deleted && !known {
			lines = append(lines, "user "+u.String()+isNew)
		}
	}
	for u, was := range s.Users {
		switch has := c.access.Users[u]; {
		case restored[u], has.Encrypted == string(was):
		case has.Encrypted != "":
			lines = append(lines, "user "+u.String()+": its password was set again since the point")
		case c.onBrokers.HasUser(u.Name):
			lines = append(lines, "user "+u.String()+onBroker)
		default:
			lines = append(lines, fmt.Sprintf("user %.100q: it does not get the point's credential for SCRAM-SHA-%d", u.Name, 256*int(u.Mechanism)))
		}
	}
	return lines
}

// groupTypeConflicts warns about groups whose offsets cannot be restored, because a group of the other type now has their name.
func (c *targetMetadata) groupTypeConflicts(topic string, offsets []fsm.AdoptedOffset) (warnings []string) {
	lost := make(map[string]bool)
	for _, o := range offsets {
		if share, exists := c.isShareGroup[string(o.Group)]; exists && share != o.Share {
			lost[string(o.Group)] = true
		}
	}
	for _, group := range slices.Sorted(maps.Keys(lost)) {
		was, is := "share", "consumer"
		if c.isShareGroup[group] {
			was, is = is, was
		}
		warnings = append(warnings, fmt.Sprintf("%s group %.100q gets no offsets of topic %s, because a %s group has its name: delete that first", was, group, topic, is))
	}
	return warnings
}

// groupsToRestore returns the groups whose configs are restored: those that read the requested topic, or else all groups.
func groupsToRestore(p *Plan, s *format.State, all bool) []format.Bytes {
	if len(p.Topics) == 0 {
		return nil
	}
	groups := slices.Sorted(maps.Keys(s.GroupConfigs))
	if all || p.Request.Topic == "" {
		return groups
	}
	reads := groupsByTopic(s)[p.Topics[0].ID]
	return slices.DeleteFunc(groups, func(group format.Bytes) bool { return !reads[group] })
}

// omits reports whether the plan does not list a rule as restored. A plan from an older build has nil Rules, and omits nothing.
func (r *Rules) omits(line string) bool {
	if r == nil {
		return false
	}
	_, named := slices.BinarySearch(r.Return, line)
	return !named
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
	all, err := r.missingRules(ctx, &meta, p.Request, s, cmp.Or(p.Rules, new(Rules)).Revision)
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
	room := 0
	next := func(rule any, together bool) *fsm.RestoreAccess {
		if room <= 0 && !together {
			parts, room = append(parts, fsm.RestoreAccess{Since: all.Since}), rulesEntryBytes
		}
		text, _ := json.Marshal(rule) // cannot fail: the rule was decoded from JSON
		room -= len(text)
		return &parts[len(parts)-1]
	}
	for _, acl := range all.ACLs {
		part := next(acl, false)
		part.ACLs = append(part.ACLs, acl)
	}
	for _, c := range all.Quotas {
		part := next(c, false)
		part.Quotas = append(part.Quotas, c)
	}
	for i, u := range all.Users {
		part := next(u, i > 0 && all.Users[i-1].User.Name == u.User.Name)
		part.Users = append(part.Users, u)
	}
	return parts
}
