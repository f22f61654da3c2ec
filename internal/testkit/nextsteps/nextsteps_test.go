package nextsteps

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/cluster/status"
	"lockstep/internal/sys/advice"
	"lockstep/internal/sys/finding"
)

// scenario is a fault of node 3, and the operator's way out. It runs twice: with a broker on that node, and with that node as the
// witness.
type scenario struct {
	kind finding.Kind
	name string // if the kind has several scenarios
	// symptoms are the kinds that this one explains. People never see their steps, so they must end with this one's.
	symptoms []finding.Kind

	only      layout // if not both
	settings  func(*site)
	fault     func(*site)
	askItself bool // the operator asks node 3, and not node 1

	// steps are the finding's next step, clause by clause. Their words must add up to exactly that text.
	steps        []step
	witnessSteps []step // if they differ
}

// layout says which node is the witness.
type layout string

const (
	onBroker      layout = "broker"
	onWitness     layout = "witness"
	besideWitness layout = "beside a witness" // node 2 is the witness
)

func (c scenario) layouts() []layout {
	if c.only != "" {
		return []layout{c.only}
	}
	return []layout{onBroker, onWitness}
}

// step is a clause of a next step, and what the operator does on reading it.
type step struct {
	says string
	do   func(*site)
}

// by is a clause that the operator carries out on the machine.
func by(says string, do func(*site)) step { return step{says, do} }

// skip is a clause that changes nothing: a look at a log, a warning, or an alternative whose condition does not hold.
func skip(says string) step { return step{says, func(*site) {}} }

// run is a clause whose command is executed as it is written.
func run(says string) step { return step{says, func(s *site) { s.execute(says) }} }

func scenarios() []scenario {
	return slices.Concat(ofNodes, ofMembers, ofReplicas, ofDisks, ofAccess, ofClients)
}

func TestNextStepEndsTheFinding(t *testing.T) {
	for _, c := range scenarios() {
		for _, l := range c.layouts() {
			t.Run(strings.TrimSpace(string(c.kind)+" "+c.name)+"/"+string(l), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) { c.play(newSite(t, l, c.settings), l) })
			})
		}
	}
}

// lasts is how long a finding is watched before the operator acts, so that it is the deed that ends it.
const lasts = 2 * time.Second

func (c scenario) play(s *site, l layout) {
	steps, asked := c.steps, int32(1)
	if l == onWitness && c.witnessSteps != nil {
		steps = c.witnessSteps
	}
	if c.askItself {
		asked = subject
	}

	var next string
	for _, step := range steps {
		next += step.says
	}
	advises := func(st status.Cluster) bool {
		return slices.ContainsFunc(st.Shown(), func(f finding.Finding) bool { return f.Kind == c.kind && f.Next == next })
	}

	c.fault(s)
	s.await(asked, fmt.Sprintf("%s with the step %q, and the symptoms %v", c.kind, next, c.symptoms), func(st status.Cluster) bool {
		return advises(st) && explainsAll(st, c.symptoms)
	})
	if c.kind != finding.NodeSilent { // it is a node's last second before it counts as down
		s.pass(lasts)
	}
	s.await(asked, "the finding still", advises)
	s.checkCauses()

	for _, step := range steps {
		step.do(s)
	}
	for id := range s.Members {
		s.await(id, "health, and the end of the finding", func(st status.Cluster) bool {
			return st.Healthy && !slices.ContainsFunc(st.Findings, func(f finding.Finding) bool { return f.Kind == c.kind })
		})
	}
}

func explainsAll(st status.Cluster, symptoms []finding.Kind) bool {
	return !slices.ContainsFunc(symptoms, func(kind finding.Kind) bool {
		return !slices.ContainsFunc(st.Findings, func(f finding.Finding) bool { return f.Kind == kind && f.ExplainedBy != "" })
	})
}

var hiddenAdvice = regexp.MustCompile(regexp.QuoteMeta(advice.Next) + "|run `?lockstep|--force|members (add|replace)|aside,|restart the")

// checkCauses looks for advice in the causes that any node shows, and for advice on the network where no link is cut.
func (s *site) checkCauses() {
	for _, m := range s.Members {
		st := m.Cluster.Status()
		for _, f := range st.Shown() {
			if hiddenAdvice.MatchString(f.What) || !s.isCut && strings.Contains(f.Next, "firewalls") {
				s.T.Errorf("node %d shows %s", m.ID, f)
			}
		}
	}
}

func TestEveryKindIsPlayedOrListed(t *testing.T) {
	played := make(map[finding.Kind][]layout)
	for _, c := range scenarios() {
		for _, kind := range append([]finding.Kind{c.kind}, c.symptoms...) {
			played[kind] = append(played[kind], c.layouts()...)
		}
	}

	for _, section := range finding.Sections() {
		for _, d := range section.Kinds {
			layouts := played[d.Kind]
			switch {
			case (layouts == nil) == (notShown[d.Kind] == ""):
				t.Errorf("%s needs either a scenario, or a reason in notShown", d.Kind)
			case layouts != nil && slices.Contains(layouts, onWitness) == (notOnAWitness[d.Kind] != ""):
				t.Errorf("%s needs either a scenario on a witness, or a reason in notOnAWitness", d.Kind)
			}
		}
	}
}
