package doctor

import (
	"context"
	"fmt"
	"strings"

	"lockstep/configs"
	"lockstep/internal/ops/whereis"
)

// ownNameCheck reports a configuration that belongs to another machine, and a host name that resolves to loopback. It accepts an
// address that is on no local interface, which is normal behind NAT.
func ownNameCheck(m *whereis.Machine, cfg configs.Config) Check {
	return Check{"own name", func(ctx context.Context) []Finding {
		r := m.Find(ctx, cfg)
		loopback := fmt.Sprintf("on this machine %s is a loopback address", r.Own)
		switch {
		case r.ActualNode != 0:
			return []Finding{{Severity: Warning, What: fmt.Sprintf("this is the configuration of node %d at %s, and this machine is %s of node %d", cfg.Node.ID, r.Own, r.ActualHost, r.ActualNode),
				Why: "the other nodes and the clients look for each node on its own machine", Next: fmt.Sprintf("install the configuration of node %d here, or correct raft.peers or DNS", r.ActualNode)}}
		case r.LoopbackSettings != nil:
			return []Finding{{Severity: Error, What: loopback, Why: "with that name in " + strings.Join(r.LoopbackSettings, " and ") + ", no other machine reaches the node",
				Next: "map the name to this machine's address in /etc/hosts, or listen on an address or on 0.0.0.0"}}
		case r.Own.Place == whereis.Loopback && !r.IsSingleMachine:
			return []Finding{{Severity: Warning, What: loopback, Why: "a machine that resolves it in the same way connects to itself",
				Next: "check the name on the other machines, or map it to this machine's address in /etc/hosts"}}
		}
		return nil
	}}
}
