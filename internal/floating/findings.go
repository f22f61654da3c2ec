package floating

import (
	"lockstep/configs"
	"lockstep/internal/sys/finding"
)

const startHelperAdvice = "run systemctl enable --now lockstep-floating on that machine, and read its log"

// foreignMachineAdvice is a format. Its argument is the id of the node whose helper remembers the foreign machine.
const foreignMachineAdvice = "choose another address. If that machine has released this address permanently, run systemctl restart " +
	"lockstep-floating on the machine of node %d instead"

// describeForeignUse names the foreign machine. Whether it still responds is unknown, because the helper has stopped probing.
func (s addressStatus) describeForeignUse() string {
	return "the machine " + s.foreignMAC + " has used it, and is not known as a member"
}

// unusableReason returns why this machine cannot hold the address at all, or "" if it can.
func (s addressStatus) unusableReason() string {
	if s.Phase == "" {
		return "the address is missing from the helper's configuration: restart lockstep-floating"
	}
	return s.LinkError
}

// ownAddressFindings explains why the node does not hold its own address.
func ownAddressFindings(a configs.FloatingAddress, s addressStatus, helperErr error) []finding.Finding {
	f := finding.New(finding.AddressNotHeld, "it does not hold its floating address %s", a.Address)
	switch {
	case s.Phase == held:
		return nil
	case helperErr != nil:
		f = f.WithNext(startHelperAdvice)
	case s.unusableReason() != "":
		f.What += ": " + s.unusableReason()
	case s.foreignMAC != "":
		f.What += ": " + s.describeForeignUse()
		f = f.WithNext(foreignMachineAdvice, a.Node)
	case s.Occupant != "":
		f.What += ": the machine " + s.Occupant + " responds to it"
	default:
		f.What += " yet"
		f = f.WithNext("run lockstep status again in a few seconds")
	}
	return []finding.Finding{f}
}

// standInFindings explains why the node cannot stand in for another. While the owner runs, only the owner reports an occupant.
func standInFindings(self int32, a configs.FloatingAddress, s addressStatus, ownerRuns bool) []finding.Finding {
	f := finding.New(finding.CannotStandIn, "it cannot take %s, the floating address of node %d: ", a.Address, a.Node)
	switch {
	case s.unusableReason() != "":
		f.What += s.unusableReason()
	case s.foreignMAC != "" && !ownerRuns:
		f.What += s.describeForeignUse()
		f = f.WithNext("if that is the machine of node %d, bring the node back. Otherwise "+foreignMachineAdvice, a.Node, self)
	case s.Occupant != "" && !ownerRuns:
		f.What += "the machine " + s.Occupant + " still responds to it"
		f = f.WithNext("if that is the machine of node %d, bring the node back; if it is any other machine, remove the address from it",
			a.Node)
	default:
		return nil
	}
	return []finding.Finding{f}
}
