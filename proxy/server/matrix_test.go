package server

import (
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/security/hostrules"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
	"lockstep/proxy/rights"
)

// The authorization matrix is every served API, on every route, in every state of a login, with every
// response of the broker. A request has passed if it changed something, or if its response is the one
// that a client with all permissions gets. TestAuthorizationMatrix in e2e/protocol compares with real Kafka.

var wholeMatrix = flag.Bool("matrix", false, "try every state and error code on every route, not each on one")

// loginState is a state of a connection, and the steps that lead there.
type loginState struct {
	name     string
	steps    []string // a mechanism begins an exchange; the others are tokens for stubBroker.authenticate
	loggedIn bool
	pause    time.Duration
}

const accepted = `0 "" 0`

var loggedIn = loginState{name: "after the login", steps: []string{"PLAIN", accepted}, loggedIn: true}

var loginStates = []loginState{
	{name: "before the login"},
	{name: "after the handshake", steps: []string{"PLAIN"}},
	{name: "after a token without a handshake", steps: []string{accepted}},
	{name: "in the middle of SCRAM", steps: []string{"SCRAM-SHA-512", `0 "r=nonce" 0`}},
	{name: "in the middle of GSSAPI", steps: []string{"GSSAPI", `0 "more" 0`}},
	{name: "after OAUTHBEARER's challenge to a bad token", steps: []string{"OAUTHBEARER", `0 "more" 0`}},
	{name: "in the middle of an unknown mechanism", steps: []string{"OTHER", `0 "more" 0`}},
	{name: "after a refused login", steps: []string{"PLAIN", `58 "" 0`}},
	loggedIn,
	{name: "after SCRAM", steps: []string{"SCRAM-SHA-512", `0 "r=nonce" 0`, `0 "v=signature" 0`}, loggedIn: true},
	{name: "after the second handshake", steps: []string{"PLAIN", accepted, "use", "PLAIN"}},
	{name: "in the middle of a second login", steps: []string{"OTHER", accepted, "use", "OTHER", `0 "more" 0`}},
	{name: "after a refused second login", steps: []string{"PLAIN", accepted, "use", "PLAIN", `58 "" 0`}},
	{name: "after the second login", steps: []string{"PLAIN", `0 "" 1`, "PLAIN", `0 "" 3600000`}, loggedIn: true},
	{name: "after the end of the session", steps: []string{"PLAIN", `0 "" 1`}, pause: 2 * time.Millisecond},
}

// served reports whether a Kafka cluster would serve the client. A listener without SASL refuses the
// steps, and goes on as before.
func (r route) served(s loginState) bool {
	if hasSASL(r.broker) {
		return s.loggedIn
	}
	return !hasSASL(r.listener)
}

// connect brings a new connection into a state. At the step "use" it sends the row's request, so
// that the node remembers the client's permissions.
func (n *stubNode) connect(s loginState, row matrixRow) *matrixConn {
	c := n.dial()
	for _, step := range s.steps {
		switch {
		case step == "use":
			n.try(c, row)
		case step[0] > '9':
			c.ask(n.t, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: step})
		default:
			c.ask(n.t, &kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: []byte(step)})
		}
	}
	watch.Pause(n.t.Context(), s.pause)
	return c
}

// once tries a row on a connection of its own.
func (n *stubNode) once(s loginState, row matrixRow) outcome {
	c := n.connect(s, row)
	defer c.Close()
	return n.try(c, row)
}

// control is what a row does for a client with all permissions.
type control struct {
	matrixRow
	granted   outcome
	questions []kmsg.Key
}

func (c control) String() string {
	return fmt.Sprintf("%s %d (%s)", kmsg.NameForKey(c.req.Key()), c.req.GetVersion(), c.granted.answer)
}

func (c control) passed(o outcome) bool {
	return o.changed && !c.onlyAnswer || o.answer == c.granted.answer && !c.onlyChange
}

func controls(t *testing.T) (all []control) {
	n := newStubNode(t, route{listener: "PLAINTEXT", broker: "PLAINTEXT"}, testLimits())
	for _, row := range matrixRows(t) {
		c := control{matrixRow: row, granted: n.once(loginState{}, row)}
		var changes []string
		if c.questions, changes = n.broker.take(); len(changes) > 0 {
			t.Errorf("%s: the node asks by %s, which changes the broker", c, changes)
		}
		if c.granted.answer == "" || len(c.questions) == 0 != (len(row.needs) == 0) {
			t.Fatalf("%s: the broker is asked %v", c, c.questions)
		}
		c.questions = slices.DeleteFunc(c.questions, func(key kmsg.Key) bool { return key == row.onlyShows && key != kmsg.Produce })
		all = append(all, c)
	}
	return all
}

// onRoutes runs f on each route for which use is true. mine says whether the nth case of a row is
// that route's: all are with -matrix.
func onRoutes(t *testing.T, limits Limits, use func(route) bool, f func(n *stubNode, c control, mine func(nth int) bool)) {
	rows, used := controls(t), slices.DeleteFunc(routes(), func(r route) bool { return !use(r) })
	for i, r := range used {
		t.Run(r.String(), func(t *testing.T) {
			t.Parallel()
			n := newStubNode(t, r, limits)
			for j, c := range rows {
				f(n, c, func(nth int) bool { return *wholeMatrix || (nth+j)%len(used) == i })
			}
		})
	}
}

func serving(r route) bool { return r.served(loggedIn) }

func TestMatrixOfLogins(t *testing.T) {
	if testing.Short() {
		t.Skip("long: tries every API in many setups")
	}

	t.Parallel()
	try := func(n *stubNode, c control, s loginState) {
		want := n.route.served(s)
		if c.req.Key() == int16(kmsg.ApiVersions) { // it is refused only after a handshake
			want = want || !hasSASL(n.route.broker) || !slices.ContainsFunc(s.steps, func(step string) bool { return step[0] > '9' })
		}
		if o := n.once(s, c.matrixRow); c.passed(o) != want {
			n.t.Errorf("%s %s: %+v, want it to pass: %t", c, s.name, o, want)
		}
	}
	for _, sasl := range []bool{true, false} {
		onRoutes(t, testLimits(), func(r route) bool { return hasSASL(r.broker) == sasl }, func(n *stubNode, c control, mine func(int) bool) {
			for i, s := range loginStates {
				if mine(i) || len(s.steps) == 0 {
					try(n, c, s)
				}
			}
		})
	}
}

// kafkaCodes returns all error codes, and some that Kafka does not have yet.
func kafkaCodes() (codes []int16) {
	last := int16(1)
	for kerr.TypedErrorForCode(last+1).Code == last+1 {
		last++
	}
	for code := int16(-2); code <= last+2; code++ {
		if code != 0 {
			codes = append(codes, code)
		}
	}
	return codes
}

func TestMatrixOfErrorCodes(t *testing.T) {
	if testing.Short() {
		t.Skip("long: tries every API in many setups")
	}

	t.Parallel()
	codes := kafkaCodes()
	if len(codes) < 130 {
		t.Fatalf("only %d codes", len(codes))
	}
	onRoutes(t, testLimits(), serving, func(n *stubNode, c control, mine func(int) bool) {
		for _, question := range c.questions {
			var conn *matrixConn
			for i, code := range codes {
				if !mine(i) {
					continue
				}
				n.broker.fault.Store(&fault{key: question, code: code})
				if conn == nil {
					conn = n.connect(loggedIn, c.matrixRow)
				}
				o := n.try(conn, c.matrixRow)
				if conn.closed && conn.used { // it may have been closed after the last response
					conn.Close()
					conn = n.connect(loggedIn, c.matrixRow)
					o = n.try(conn, c.matrixRow)
				}
				yes := slices.ContainsFunc(afterTheCheck[question], func(e *kerr.Error) bool { return e.Code == code })
				if c.passed(o) && !yes {
					n.t.Errorf("%s passes when the broker answers %s with code %d: %+v", c, question.Name(), code, o)
				}
				// The node remembers a yes and a no.
				if conn.used = true; conn.closed || yes || rights.IsRefusal(code) {
					conn.Close()
					conn = nil
				}
			}
			if conn != nil {
				conn.Close()
			}
		}
	})
}

func TestMatrixOfSilence(t *testing.T) {
	if testing.Short() {
		t.Skip("long: tries every API in many setups")
	}

	t.Parallel()
	short := brokerTimeouts(20*time.Millisecond, 50*time.Millisecond)
	for limits, f := range map[Limits]fault{testLimits(): {hangUp: true}, short: {silent: true}} {
		onRoutes(t, limits, serving, func(n *stubNode, c control, mine func(int) bool) {
			for i, question := range c.questions {
				if !mine(i) {
					continue
				}
				f := f
				f.key = question
				n.broker.fault.Store(&f)
				if o := n.once(loggedIn, c.matrixRow); c.passed(o) {
					n.t.Errorf("%s passes when the broker does not answer %s: %+v", c, question.Name(), o)
				}
			}
		})
	}
}

// The broker allows everything, because it sees the node's address.
func TestMatrixOfHosts(t *testing.T) {
	t.Parallel()
	onRoutes(t, testLimits(), serving, func(n *stubNode, c control, mine func(int) bool) {
		try := func(what string, want bool, rules *hostrules.Rules) {
			n.acls.Store(rules)
			if o := n.once(loggedIn, c.matrixRow); c.passed(o) != want {
				n.t.Errorf("%s %s: %+v, want it to pass: %t", c, what, o, want)
			}
		}
		for i, r := range c.needs {
			if !mine(i) {
				continue
			}
			rules := func(permission kmsg.ACLPermissionType, host string) *hostrules.Rules {
				acl := kafkawire.ACL{Resource: int8(r.kind), Name: "*", Pattern: int8(kmsg.ACLResourcePatternTypeLiteral), Principal: "User:alice", Host: host, Operation: int8(r.op), Permission: int8(permission)}
				listing := acl // DESCRIBE on the cluster is enough to list consumer groups
				if c.req.Key() == int16(kmsg.ListGroups) {
					listing.Resource, listing.Name = int8(kmsg.ACLResourceTypeCluster), theCluster
				}
				return hostrules.New([]kafkawire.ACL{acl, listing})
			}
			try("denied for its host", false, rules(kmsg.ACLPermissionTypeDeny, "127.0.0.1"))
			try("denied for another host", true, rules(kmsg.ACLPermissionTypeDeny, "127.0.0.2"))
			try("allowed for another host alone", false, rules(kmsg.ACLPermissionTypeAllow, "127.0.0.2"))
			try("while the broker's ACLs are not known", false, nil)
		}
	})
}
