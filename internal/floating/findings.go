package floating

import (
	"lockstep/configs"
	"lockstep/internal/sys/finding"
)

const startHelper = "run systemctl enable --now lockstep-floating on that machine, and read its log"

// leaveToStranger takes the id of the node whose helper remembers the stranger.
const leaveToStranger = "choose another address. If that machine has released this address permanently, run systemctl restart " +
	"lockstep-floating on the machine of node %d instead"

// strangersUse stays the same whether or not that machine responds now, because the helper no longer asks.
func (c condition) strangersUse() string {
	return "the machine " + c.stranger + " has used it, and is not known as a member"
}

// obstacle says why this machine could hold the address at no time, "" if it could.
func (c condition) obstacle() string {
	if c.Phase == "" {
		return "the helper does not have it in its list: restart lockstep-floating"
	}
	return c.Unusable
}

// ofOwn says why the node does not hold its own address.
func ofOwn(a configs.FloatingAddress, c condition, noHelper error) []finding.Finding {
	f := finding.New(finding.AddressNotHeld, "it does not hold its floating address %s", a.Address)
	switch {
	case c.Phase == held:
		return nil
	case noHelper != nil:
		f = f.WithNext(startHelper)
	case c.obstacle() != "":
		f.What += ": " + c.obstacle()
	case c.stranger != "":
		f.What += ": " + c.strangersUse()
		f = f.WithNext(leaveToStranger, a.Node)
	case c.Occupant != "":
		f.What += ": the machine " + c.Occupant + " responds to it"
	default:
		f.What += " yet"
		f = f.WithNext("run lockstep status again in a few seconds")
	}
	return []finding.Finding{f}
}

// ofAnother says why the node cannot stand in. An owner that runs reports an occupant itself.
func ofAnother(self int32, a configs.FloatingAddress, c condition, ownerRuns bool) []finding.Finding {
	f := finding.New(finding.CannotStandIn, "it cannot take %s, the floating address of node %d: ", a.Address, a.Node)
	switch {
	case c.obstacle() != "":
		f.What += c.obstacle()
	case c.stranger != "" && !ownerRuns:
		f.What += c.strangersUse()
		f = f.WithNext("if that is the machine of node %d, bring the node back. Otherwise "+leaveToStranger, a.Node, self)
	case c.Occupant != "" && !ownerRuns:
		f.What += "the machine " + c.Occupant + " still responds to it"
		f = f.WithNext("if that is the machine of node %d, bring the node back; only if it is another, free the address", a.Node)
	default:
		return nil
	}
	return []finding.Finding{f}
}
