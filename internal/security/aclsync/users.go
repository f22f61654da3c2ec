package aclsync

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/sys/finding"
	"lockstep/kafkawire"
)

// written has the revision of each user written since the broker came up. Passwords cannot be read back, and the broker may have
// been restored from a backup, so all users are rewritten after each restart.
type written struct {
	run       <-chan struct{}
	revisions map[kafkawire.User]uint64
}

// enforceUsers reconciles the broker's SCRAM users with the catalog.
func (e *Enforcer) enforceUsers(ctx context.Context, want *fsm.Access, s *comparison) error {
	if len(want.Users) == 0 && !e.cfg.Authenticates {
		return nil
	}
	s.outdated = make(map[kafkawire.User]bool)
	users, err := e.cfg.Broker.Users(ctx)
	if err == nil {
		s.Users = direct(slices.Values(users), want.Users, kafkawire.User.String)
		err = e.changeUsers(ctx, want, users, s)
	}
	switch {
	case len(want.Users) == 0: // the broker may have no SCRAM at all
		return nil
	case broker.IsPermanent(err):
		for u := range want.Users {
			s.outdated[u] = true
		}
		s.report(finding.New(finding.AccessRefused, "its broker does not accept SCRAM users, so those who were set or deleted through a node cannot log in there: %v", err).
			WithNext("upgrade that broker, or exchange it"))
		return nil
	}
	return err
}

// changeUsers takes the users that the broker has just listed, which may be nil if all of want is new.
func (e *Enforcer) changeUsers(ctx context.Context, want *fsm.Access, users []kafkawire.User, s *comparison) error {
	if e.written.run != s.run {
		e.written = written{s.run, make(map[kafkawire.User]uint64)}
	}
	changes, undecryptable := e.userChanges(want, users, s)
	if len(undecryptable) > 0 {
		s.report(finding.New(finding.AccessDiffers, "scram.key_file does not have the key of these users, who cannot log "+
			"in there: %s", joinFirst(undecryptable)).
			As(finding.Problem).WithNext("add the keys of another node's file and restart this one, or set their passwords again"))
	}
	if len(changes) == 0 {
		return nil
	}
	refused := make(map[kafkawire.User]error)
	if err := e.cfg.Broker.AlterUsers(ctx, changes, func(u kafkawire.User, err error) { refused[u] = err }); err != nil {
		return err
	}
	var names []string
	for _, c := range changes {
		delete(e.written.revisions, c.User)
		if refused[c.User] != nil {
			s.outdated[c.User] = true
			names = append(names, fmt.Sprintf("%s: %v", c.User, refused[c.User]))
		} else if !c.Delete {
			e.written.revisions[c.User] = want.Users[c.User].Revision
		}
	}
	if len(names) > 0 {
		s.report(finding.New(finding.AccessRefused, "its broker refuses SCRAM users of the cluster: %s", joinFirst(names)))
	}
	if len(changes) > len(names) {
		e.log.Info("changed the broker's SCRAM users", "changed", len(changes)-len(names), "revision", want.Revision)
	}
	return nil
}

// userChanges returns what the broker needs. A user whose credential cannot be decrypted is deleted there, because the
// broker may have an earlier password.
func (e *Enforcer) userChanges(want *fsm.Access, users []kafkawire.User, s *comparison) (changes []kafkawire.UserChange, undecryptable []string) {
	has := setOf(users)
	differs := func(u kafkawire.User, rule fsm.Rule) bool {
		if rule.Deleted {
			return has[u]
		}
		return !has[u] || e.written.revisions[u] != rule.Revision
	}
	for _, u := range toSend(want.Users, s, differs) {
		rule := want.Users[u]
		if u.Name == e.cfg.User {
			continue
		}
		c := kafkawire.UserChange{User: u, Delete: rule.Deleted}
		if !c.Delete {
			var err error
			if c.Credential, err = e.cfg.Keys.decrypt(u, []byte(rule.Encrypted)); err != nil {
				c.Delete = true
				undecryptable = append(undecryptable, u.String())
			}
		}
		if !c.Delete || has[u] || s.isNew(rule) {
			changes = append(changes, c)
		}
	}
	return changes, undecryptable
}

// A Refusal is why a user cannot be changed, with Kafka's code.
type Refusal struct {
	Code    int16
	Message string
}

// Encrypt encrypts credential changes for the catalog, and returns a Refusal or nil for each. The catalog must be up to date.
func (e *Enforcer) Encrypt(ctx context.Context, changes []kafkawire.UserChange) ([]fsm.EncryptedUser, []*Refusal, error) {
	peers := e.askPeers(ctx)
	exists, err := e.existingUsers(ctx, changes, peers)
	if err != nil {
		return nil, nil, err
	}
	own := map[string]bool{e.cfg.User: true}
	for _, h := range peers {
		own[h.User] = true
	}
	keyless := e.keyProblem(peers)
	var encrypted []fsm.EncryptedUser
	refusals := make([]*Refusal, len(changes))
	for i, c := range changes {
		switch {
		case own[c.Name]:
			refusals[i] = &Refusal{kerr.UnacceptableCredential.Code, "a node logs in to its broker as this user (broker.sasl.username): change it on that broker, together with broker.sasl.password_file"}
		case c.Delete && !exists[c.User]:
			refusals[i] = &Refusal{kerr.ResourceNotFound.Code, "Attempt to delete a user credential that does not exist"}
		case c.Delete:
			encrypted = append(encrypted, fsm.EncryptedUser{User: c.User})
		case keyless != "":
			refusals[i] = &Refusal{kerr.InvalidRequest.Code, keyless}
		default:
			encrypted = append(encrypted, fsm.EncryptedUser{User: c.User, Encrypted: e.cfg.Keys.encrypt(c.User, c.Credential)})
		}
	}
	return encrypted, refusals, nil
}

// existingUsers reports for each user that is to be deleted whether the catalog or any broker has it. It fails if the local broker
// cannot list its users, because such a broker would not accept the changes either.
func (e *Enforcer) existingUsers(ctx context.Context, changes []kafkawire.UserChange, peers map[int32]*Holdings) (map[kafkawire.User]bool, error) {
	exists := make(map[kafkawire.User]bool)
	var unknown []kafkawire.User // to the catalog
	e.cfg.Catalog.Read(func(g *fsm.Group) {
		for _, c := range changes {
			if !c.Delete {
				continue
			}
			rule, known := g.Catalog.Access.Users[c.User]
			exists[c.User] = known && !rule.Deleted
			if !known {
				unknown = append(unknown, c.User)
			}
		}
	})

	if s := e.compared.Load(); len(unknown) > 0 || !s.current() || s.Users == nil {
		users, err := e.cfg.Broker.Users(ctx)
		if err != nil {
			return nil, err
		}
		here := setOf(users)
		for _, u := range unknown {
			exists[u] = here[u]
		}
	}
	for u := range exists {
		for _, h := range peers {
			exists[u] = exists[u] || isListed(h.Users, u, kafkawire.User.String)
		}
	}
	return exists, nil
}

// keyProblem says why a password cannot be set now, "" if it can.
func (e *Enforcer) keyProblem(peers map[int32]*Holdings) string {
	if len(e.cfg.Keys) == 0 {
		return "passwords are replicated only when encrypted: give every node the same scram.key_file (openssl rand -hex 32 makes one)"
	}
	if id := e.lacksFirstKey(peers); id != 0 {
		return fmt.Sprintf(lacksKey+": "+sameKeyFile, id)
	}
	return ""
}

const (
	lacksKey    = "node %d does not have the first key of this node's scram.key_file"
	sameKeyFile = "give every node the same file"
)

// lacksFirstKey returns a peer that could not read what this node encrypts, or 0.
func (e *Enforcer) lacksFirstKey(peers map[int32]*Holdings) int32 {
	for _, id := range slices.Sorted(maps.Keys(peers)) {
		if len(e.cfg.Keys) > 0 && !slices.Contains(peers[id].Keys, e.cfg.Keys.ids()[0]) {
			return id
		}
	}
	return 0
}
