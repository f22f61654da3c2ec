package fsm

import "github.com/twmb/franz-go/pkg/kerr"

// AuthorizerLevel is the feature level from which the catalog says whether brokers must have an authorizer.
const AuthorizerLevel = 11

// Authorizer says whether the cluster's brokers must have an authorizer. It is replicated, so that a node knows it
// while the other brokers are down. ACLs cannot tell: they outlive an authorizer, and some authorizers have none.
type Authorizer string

const (
	AuthorizerNone     Authorizer = ""
	AuthorizerAdding   Authorizer = "adding"   // an operator gives the brokers one, node by node
	AuthorizerRequired Authorizer = "required" // a node whose broker has none serves no client
	AuthorizerRemoving Authorizer = "removing" // an operator takes it from the brokers, node by node
)

// Changing reports whether the brokers may differ on purpose.
func (a Authorizer) Changing() bool { return a == AuthorizerAdding || a == AuthorizerRemoving }

func (a Authorizer) valid() bool {
	return a == AuthorizerNone || a == AuthorizerRequired || a.Changing()
}

// SetAuthorizer changes Catalog.Authorizer if it is still From, so that a leader's late step never undoes an operator's.
type SetAuthorizer struct {
	From Authorizer `json:"from"`
	To   Authorizer `json:"to"`
}

func (c *Catalog) setAuthorizer(a *SetAuthorizer) Result {
	switch {
	case c.FeatureLevel < AuthorizerLevel:
		return rejected(kerr.InvalidRequest.Code, "requiring an authorizer needs feature level %d, and the cluster has %d", AuthorizerLevel, c.FeatureLevel)
	case !a.To.valid():
		return rejected(kerr.InvalidRequest.Code, "%q is not a state of the authorizer", a.To)
	case c.Authorizer == a.To:
		return Result{}
	case c.Authorizer != a.From:
		return rejected(kerr.InvalidRequest.Code, "the state of the authorizer has changed meanwhile: try again")
	}

	c.Authorizer = a.To
	c.Access.Revision++ // nodes compare the revision to learn whether they have missed a change of permissions
	return Result{}
}

func (c *Catalog) decodeAuthorizer(r *stateReader, a Authorizer) {
	if !a.valid() || a != AuthorizerNone && c.FeatureLevel < AuthorizerLevel {
		r.Fail("the authorizer is %q at feature level %d", a, c.FeatureLevel)
	}
	c.Authorizer = a
}
