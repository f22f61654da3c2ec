package restore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/internal/backup/format"
	"lockstep/internal/security/aclsync"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

const acceptOpenAdvice = "; for a drill, --accept-open-topics restores without this protection"

var errNoAuthorizer = errors.New("the backup is from a cluster with ACLs or an authorizer, and this cluster is not known to have an " +
	"authorizer, so every client could read and write the restored topics: set authorizer.class.name on every broker, and restart them " +
	"(docs/operating/restore.md#restore-a-lost-site)")

// checkAuthorizer returns errNoAuthorizer if the topics would lose their authorizer. Any ACL counts, whatever resource it names,
// because Kafka's authorizer also denies access to a topic without ACLs. The catalog's requirement is the only proof that no node
// serves clients through a broker without an authorizer.
func checkAuthorizer(s *format.State, meta targetMetadata) error {
	wasProtected := s.Cluster.Authorizer || len(s.ACLs) > 0
	if wasProtected && meta.authorizer != fsm.AuthorizerRequired {
		return errNoAuthorizer
	}
	return nil
}

// checkTopicACLs returns an error if a single topic, which is restored without its ACLs, would be open to clients that they kept out.
func checkTopicACLs(s *format.State, t Topic, meta targetMetadata, mayAllowEveryone bool) error {
	current := make(map[kafkawire.ACL]bool) // the cluster's ACLs for the new name
	for acl, rule := range meta.access.ACLs {
		if !rule.Deleted && acl.AppliesToTopic(t.Name) {
			current[withoutResource(acl)] = true
		}
	}

	for acl := range s.ACLs {
		switch {
		case !acl.AppliesToTopic(s.Topics[t.ID].Name):
		case len(current) == 0 && mayAllowEveryone:
			return fmt.Errorf("the topic had ACLs, but none applies to the name %s in this cluster, and a broker may have "+
				"allow.everyone.if.no.acl.found: create an ACL for that name first", t.Name)
		case len(current) > 0 && acl.Permission == int8(kmsg.ACLPermissionTypeDeny) && !current[withoutResource(acl)]:
			return fmt.Errorf("the topic had the ACL %s, and this cluster's ACLs for the name %s do not include it: create it for that name first",
				acl, t.Name)
		}
	}
	return nil
}

func withoutResource(acl kafkawire.ACL) kafkawire.ACL {
	acl.Name = ""
	acl.Pattern = 0
	return acl
}

// planProtection refuses a plan that would expose its topics, unless the operator accepts that.
func (p *Plan) planProtection(s *format.State, meta targetMetadata, target Target) {
	if len(p.Topics) == 0 {
		return
	}
	err := checkAuthorizer(s, meta)
	if err == nil && p.Request.Topic != "" {
		err = checkTopicACLs(s, p.Topics[0], meta, target.MayAllowEveryone)
	}

	switch {
	case err == nil:
	case p.Request.AcceptOpenTopics:
		p.Warnings = append(p.Warnings, "clients that had no access may be able to read and write the restored topics, as you accepted")
	default:
		p.Exposure = err.Error() + acceptOpenAdvice
	}
}

// aclsInForceAt returns the time from which no node authorizes clients by older ACLs than the catalog has now. Another node's
// broker may get them late, and that node trusts its broker's ACLs until its lease ends. A missing ACL can grant access only if
// it is a restored DENY, or if the broker allows everyone.
func aclsInForceAt(p *Plan, s *format.State, target Target) time.Time {
	mayGrant := p.Request.Topic == "" || target.MayAllowEveryone
	if len(s.ACLs) == 0 || !target.HasOtherBrokers || !mayGrant {
		return time.Now()
	}
	return time.Now().Add(aclsync.LeaseTime)
}

// awaitProtection returns nil when topics may become visible. The authorizer may have been removed since the plan was made.
func (a *attempt) awaitProtection(ctx context.Context) error {
	if a.plan.Request.AcceptOpenTopics {
		return nil
	}
	a.setStep(a.plan, "waiting until every node enforces the ACLs")
	if !watch.Pause(ctx, time.Until(a.aclsInForceAt)) {
		return context.Cause(ctx)
	}

	meta, err := a.readTargetMetadata(ctx)
	if err != nil {
		return err
	}
	return checkAuthorizer(a.state, meta)
}
