//go:build e2e

package protocol

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// principal is a client of the authorization matrix and what it has been given.
type principal struct {
	name   string // also the user and the password
	how    login
	grants []kmsg.CreateACLsRequestCreation
}

// login is how far a client has come with saying who it is.
type login int

const (
	loggedIn login = iota
	unknownClient
	halfLoggedIn      // the mechanism is agreed on, and nothing follows
	halfLoggedInAgain // the same, after a whole login
)

// resourceSuffixes make the names of all resources that the requests are about:
// the empty one is there throughout, ghosts never are, the others come and go.
var resourceSuffixes = []string{"", "-ghost", "-new", "-gone", "-grow", "-alter", "-auto", "-doomed"}

func grant(kind kmsg.ACLResourceType, name string, pattern kmsg.ACLResourcePatternType, op kmsg.ACLOperation, permission kmsg.ACLPermissionType) kmsg.CreateACLsRequestCreation {
	g := kmsg.NewCreateACLsRequestCreation()
	g.ResourceType, g.ResourceName, g.ResourcePatternType = kind, name, pattern
	g.Host, g.Operation, g.PermissionType = "*", op, permission
	return g
}

// onOwn gives a right to everything that is called own, name by name.
func onOwn(kind kmsg.ACLResourceType, ops ...kmsg.ACLOperation) (out []kmsg.CreateACLsRequestCreation) {
	for _, op := range ops {
		for _, suffix := range resourceSuffixes {
			out = append(out, grant(kind, harness.OwnName+suffix, harness.LiteralName, op, harness.AllowACL))
		}
	}
	return out
}

func ofCluster(ops ...kmsg.ACLOperation) (out []kmsg.CreateACLsRequestCreation) {
	for _, op := range ops {
		out = append(out, grant(harness.OnCluster, harness.TheCluster, harness.LiteralName, op, harness.AllowACL))
	}
	return out
}

func everything() []kmsg.CreateACLsRequestCreation {
	return append(ofCluster(harness.OpAll), grant(harness.OnTopic, "*", harness.LiteralName, harness.OpAll, harness.AllowACL), grant(harness.OnGroup, "*", harness.LiteralName, harness.OpAll, harness.AllowACL),
		grant(harness.OnTransaction, "*", harness.LiteralName, harness.OpAll, harness.AllowACL))
}

// deniedAt takes the cluster, and all that is called other, from the clients at a host.
func deniedAt(host string) []kmsg.CreateACLsRequestCreation {
	out := []kmsg.CreateACLsRequestCreation{grant(harness.OnTopic, harness.OtherName, harness.PrefixName, harness.OpAll, harness.DenyACL), grant(harness.OnGroup, harness.OtherName, harness.PrefixName, harness.OpAll, harness.DenyACL),
		grant(harness.OnTransaction, harness.OtherName, harness.PrefixName, harness.OpAll, harness.DenyACL),
		grant(harness.OnCluster, harness.TheCluster, harness.LiteralName, harness.OpAll, harness.DenyACL)}
	for i := range out {
		out[i].Host = host
	}
	return out
}

// principals is who asks: one for each right that matters, some in combination,
// and those who have all or none.
func principals() []*principal {
	out := []*principal{
		{name: "admin"}, // a super user
		{name: "nothing"},
		{name: "unknown", how: unknownClient},
		{name: "half", how: halfLoggedIn},
	}
	one := func(name string, grants ...kmsg.CreateACLsRequestCreation) {
		for i := range grants {
			grants[i].Principal = "User:" + name
		}
		out = append(out, &principal{name: name, grants: grants})
	}
	named := func(prefix string, op kmsg.ACLOperation) string {
		return prefix + "_" + strings.ToLower(op.String())
	}
	for _, op := range []kmsg.ACLOperation{harness.OpRead, harness.OpWrite, harness.OpCreate, harness.OpDelete, harness.OpAlter, harness.OpDescribe, harness.OpAlterConfigs, harness.OpDescribeConfigs, harness.OpAll} {
		one(named("topic", op), onOwn(harness.OnTopic, op)...)
	}
	for _, op := range []kmsg.ACLOperation{harness.OpRead, harness.OpDescribe, harness.OpDelete, harness.OpAll} {
		one(named("group", op), onOwn(harness.OnGroup, op)...)
	}
	for _, op := range []kmsg.ACLOperation{harness.OpCreate, harness.OpAlter, harness.OpDescribe, harness.OpAlterConfigs, harness.OpDescribeConfigs, harness.OpIdempotentWrite, harness.OpClusterAction, harness.OpAll} {
		one(named("cluster", op), ofCluster(op)...)
	}
	for _, op := range []kmsg.ACLOperation{harness.OpWrite, harness.OpDescribe} {
		one(named("transaction", op), onOwn(harness.OnTransaction, op)...)
	}
	one("consumer", append(onOwn(harness.OnTopic, harness.OpRead), onOwn(harness.OnGroup, harness.OpRead)...)...)
	one("processor", slices.Concat(onOwn(harness.OnTopic, harness.OpRead, harness.OpWrite), onOwn(harness.OnGroup, harness.OpRead), onOwn(harness.OnTransaction, harness.OpWrite))...)
	one("janitor", append(onOwn(harness.OnTopic, harness.OpRead), onOwn(harness.OnGroup, harness.OpDelete)...)...)
	one("creator", append(onOwn(harness.OnTopic, harness.OpDescribe), ofCluster(harness.OpCreate)...)...)
	one("prefixed", grant(harness.OnTopic, "own", harness.PrefixName, harness.OpAll, harness.AllowACL), grant(harness.OnGroup, "own", harness.PrefixName, harness.OpAll, harness.AllowACL))
	one("everything", everything()...)
	one("again", everything()...)
	out[len(out)-1].how = halfLoggedInAgain
	one("denied", append(everything(), deniedAt("*")...)...)
	one("denied_here", append(everything(), deniedAt(clientHost)...)...)
	one("denied_elsewhere", append(everything(), deniedAt("127.0.0.3")...)...)
	one("denied_write", grant(harness.OnTopic, "*", harness.LiteralName, harness.OpAll, harness.AllowACL), grant(harness.OnTopic, "*", harness.LiteralName, harness.OpWrite, harness.DenyACL))
	one("denied_describe", append(onOwn(harness.OnTopic, harness.OpAll), grant(harness.OnTopic, "own", harness.PrefixName, harness.OpDescribe, harness.DenyACL))...)
	return out
}
