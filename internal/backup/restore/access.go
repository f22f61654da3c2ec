package restore

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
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

// rulesBytes is the approximate size of a Raft entry with restored ACLs, quotas and users (rules).
const rulesBytes = 32 << 10

var errOlderNodes = errors.New("ACLs, quotas and users are restored once every node is upgraded, because an older build would overwrite those that exist; lockstep status names their versions")

// Rules is what a plan does to ACLs, quotas, users and group configs. Names in it are quoted.
type Rules struct {
	// Revision is the revision of the cluster's rules when the plan was made. Later changes are not overwritten.
	Revision uint64   `json:"revision"`
	Return   []string `json:"return,omitempty"` // rules to restore, because the cluster lacks them
	Stay     []string `json:"stay,omitempty"`   // rules to keep, although the restore point differs
}

// clusterNow is the target cluster's current metadata.
type clusterNow struct {
	access       *fsm.Access
	onBrokers    aclsync.OnBrokers
	groupConfigs map[string]map[string]string
	adopted      map[string]adoptedTopic
	noTopics     bool
	shares       map[string]bool // by group: whether it is a share group
}

func (r *Restorer) clusterNow(ctx context.Context) (l clusterNow, err error) {
	err = r.cfg.Access.ReadCatalog(ctx, func(c *fsm.Catalog) {
		l = clusterNow{access: c.Access.Clone(), groupConfigs: maps.Clone(c.Consumers.Configs), adopted: make(map[string]adoptedTopic), noTopics: len(c.Topics) == 0}
		l.shares = make(map[string]bool, len(c.Consumers.Groups))
		for name, g := range c.Consumers.Groups {
			l.shares[name] = g.Shared != nil
		}
		for _, t := range c.Topics {
			if t.Adopted != nil && t.State != fsm.TopicDeleting {
				l.adopted[t.Name] = adoptedTopic{id: t.ID, logs: t.Adopted, knownAs: *cmp.Or(t.KnownAs, new(fsm.KnownAs)), whole: r.cfg.Whole}
			}
		}
	})
	return l, err
}

// missing returns the point's rules that the cluster lacks, in the order in which they are entered.
func (r *Restorer) missing(ctx context.Context, l *clusterNow, o Request, s *format.State, since uint64) (all fsm.RestoreAccess, err error) {
	if o.Topic != "" {
		return all, nil
	}
	if len(s.Quotas) > 0 || len(s.Users) > 0 && !o.WithoutUsers {
		if l.onBrokers, err = r.cfg.Access.OnBrokers(ctx); err != nil {
			return all, err
		}
	}
	all.Since, all.ACLs = since, slices.Collect(maps.Keys(s.ACLs))
	allows := func(acl kafkawire.ACL) int { return cmp.Compare(acl.Permission, int8(kmsg.ACLPermissionTypeDeny)) }
	slices.SortFunc(all.ACLs, func(a, b kafkawire.ACL) int { return allows(a) - allows(b) })
	for q, value := range s.Quotas {
		if !l.onBrokers.HasQuota(q) {
			all.Quotas = append(all.Quotas, kafkawire.QuotaChange{Quota: q, Value: value})
		}
	}
	for user, encrypted := range s.Users {
		if !o.WithoutUsers && !l.onBrokers.HasUser(user.Name) {
			all.Users = append(all.Users, fsm.EncryptedUser{User: user, Encrypted: []byte(encrypted)})
		}
	}
	slices.SortFunc(all.Users, func(a, b fsm.EncryptedUser) int { return cmp.Compare(a.User.Name, b.User.Name) })
	return l.access.Missing(all), nil
}

func aclLine(acl kafkawire.ACL) string { return "ACL " + acl.String() }
func quotaLine(c kafkawire.QuotaChange) string {
	return fmt.Sprintf("quota %s = %s", c.Quota, number(c.Value))
}
func userLine(u fsm.EncryptedUser) string { return "user " + u.User.String() }
func configsLine(group format.Bytes) string {
	return fmt.Sprintf("configs of group %.100q", string(group))
}
func number(v float64) string { return strconv.FormatFloat(v, 'f', -1, 64) }

// planRules says which rules are restored and which stay as they are, or why the cluster cannot take them.
func (r *Restorer) planRules(ctx context.Context, p *Plan, s *format.State, l clusterNow) error {
	missing, err := r.missing(ctx, &l, p.Request, s, l.access.Revision)
	switch {
	case err != nil:
		return err
	case missing.Len() > 0 && l.access.Live()+missing.Len() > access.MaxRules:
		return fmt.Errorf("%w; it has %d, and %d would return: delete some first, or pass --topic", access.ErrTooMany, l.access.Live(), missing.Len())
	case missing.Len() > 0 && !r.cfg.Access.AwaitFeatureLevel(ctx, fsm.RestoreLevel):
		return errOlderNodes
	}
	rules := &Rules{Revision: l.access.Revision}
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
		if rules.Return = append(rules.Return, userLine(u)); l.access.Users[u.User].Deleted {
			p.Warnings = append(p.Warnings, userLine(u)+" was deleted in this cluster, and returns with its old password: --without-users prevents that")
		}
	}
	if p.Request.Topic == "" {
		rules.Stay = l.differences(s, p.Request, missing)
	}
	for _, group := range groupsOf(p, s, l.noTopics) {
		if has := l.groupConfigs[string(group)]; has == nil {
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

// differences lists the rules that the cluster keeps although they differ from the point's, or the point lacks them.
func (c *clusterNow) differences(s *format.State, o Request, missing fsm.RestoreAccess) (lines []string) {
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
			lines = append(lines, line+": at the point "+number(was))
		}
	}
	for q := range s.Quotas {
		if c.onBrokers.HasQuota(q) {
			lines = append(lines, "quota "+q.String()+onBroker)
		}
	}
	if o.WithoutUsers {
		return lines
	}
	returns := make(map[kafkawire.User]bool)
	for _, u := range missing.Users {
		returns[u.User] = true
	}
	for u, has := range c.access.Users {
		if _, known := s.Users[u]; !has.Deleted && !known {
			lines = append(lines, "user "+u.String()+isNew)
		}
	}
	for u, was := range s.Users {
		switch has := c.access.Users[u]; {
		case returns[u], has.Encrypted == string(was):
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

// otherTypes warns of the groups whose offsets cannot be restored, because their name has another group type now.
func (c *clusterNow) otherTypes(topic string, offsets []fsm.AdoptedOffset) (warnings []string) {
	lost := make(map[string]bool)
	for _, o := range offsets {
		if share, exists := c.shares[string(o.Group)]; exists && share != o.Share {
			lost[string(o.Group)] = true
		}
	}
	for _, group := range slices.Sorted(maps.Keys(lost)) {
		was, is := "share", "consumer"
		if c.shares[group] {
			was, is = is, was
		}
		warnings = append(warnings, fmt.Sprintf("%s group %.100q gets no offsets of topic %s, because a %s group has its name: delete that first", was, group, topic, is))
	}
	return warnings
}

// groupsOf returns the groups whose configs come with a plan's topics: those that read one, or all.
func groupsOf(p *Plan, s *format.State, all bool) []format.Bytes {
	if len(p.Topics) == 0 {
		return nil
	}
	groups := slices.Sorted(maps.Keys(s.GroupConfigs))
	if all || p.Request.Topic == "" {
		return groups
	}
	reads := readers(s)[p.Topics[0].ID]
	return slices.DeleteFunc(groups, func(group format.Bytes) bool { return !reads[group] })
}

// omits reports whether the plan did not list a rule as restored. A plan of an older build lists none.
func (r *Rules) omits(line string) bool {
	if r == nil {
		return false
	}
	_, named := slices.BinarySearch(r.Return, line)
	return !named
}

// groupConfigs returns the group configs to restore. The catalog does not overwrite configs that were set meanwhile.
func groupConfigs(p *Plan, s *format.State) (configs []consumers.GroupConfig) {
	for _, group := range groupsOf(p, s, p.Rules != nil) {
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
	l, err := r.clusterNow(ctx)
	if err != nil {
		return err
	}
	all, err := r.missing(ctx, &l, p.Request, s, cmp.Or(p.Rules, new(Rules)).Revision)
	if err != nil {
		return err
	}
	all.ACLs = slices.DeleteFunc(all.ACLs, func(acl kafkawire.ACL) bool { return p.Rules.omits(aclLine(acl)) })
	all.Quotas = slices.DeleteFunc(all.Quotas, func(c kafkawire.QuotaChange) bool { return p.Rules.omits(quotaLine(c)) })
	all.Users = slices.DeleteFunc(all.Users, func(u fsm.EncryptedUser) bool { return p.Rules.omits(userLine(u)) })
	if all.Len() > 0 && !r.cfg.Access.AwaitFeatureLevel(ctx, fsm.RestoreLevel) {
		return errOlderNodes
	}
	return r.cfg.Access.RestoreAccess(ctx, inParts(all))
}

// inParts splits rules into Raft entries. The credentials of a user stay together.
func inParts(all fsm.RestoreAccess) (parts []fsm.RestoreAccess) {
	room := 0
	next := func(rule any, together bool) *fsm.RestoreAccess {
		if room <= 0 && !together {
			parts, room = append(parts, fsm.RestoreAccess{Since: all.Since}), rulesBytes
		}
		text, _ := json.Marshal(rule) // it came from JSON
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
