package setup

import (
	"context"
	"fmt"
	"strings"

	"lockstep/internal/ops/whereis"
)

// checkMachine rejects a folder that is meant for another machine, or whose node would listen only on loopback.
func (in *installer) checkMachine() error {
	if in.Machine == nil || in.Certificates { // those are compared with the installed node
		return nil
	}
	const anyway = "--any-machine installs it anyway"
	r := in.Machine.Find(context.Background(), in.cfg)
	whose := fmt.Sprintf("%s is the folder of node %d, for %s", in.Folder, in.cfg.Node.ID, r.Own)
	switch {
	case r.ActualNode != 0:
		return fmt.Errorf("nothing is changed: %s, and this machine is %s: install %s here; %s", whose, r.ActualHost, Node{ID: r.ActualNode}.Folder(), anyway)
	case r.Own.Place == whereis.Elsewhere:
		return fmt.Errorf("nothing is changed: %s, and this machine does not have that address: install it there; if the address leads here through NAT, %s", whose, anyway)
	case r.LoopbackSettings != nil:
		return fmt.Errorf("nothing is changed: on this machine %s is a loopback address, and with that name in %s no other machine would reach the node: "+
			"give the name this machine's address in /etc/hosts; %s", r.Own, strings.Join(r.LoopbackSettings, " and "), anyway)
	case r.Own.Place == whereis.Unknown:
		in.notes = append(in.notes, fmt.Sprintf("%s. Whether that is this machine is not known: %v. Nodes and clients must be able to resolve the name.", whose, r.Own.Err))
	case r.Own.Place == whereis.Loopback && !r.IsSingleMachine:
		in.notes = append(in.notes, fmt.Sprintf("On this machine %s is a loopback address. Check that the other machines and the clients resolve the name to this machine's address.", r.Own))
	}
	return nil
}
