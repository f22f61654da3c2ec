package setup

import (
	"fmt"
	"path/filepath"
)

// join shows the commands that make the new node n a member.
func (w *page) join(p *Plan, dir string, n Node) {
	if len(p.Founders) == 1 && len(p.Nodes) <= 3 {
		w.growFromOne(p, dir)
		return
	}

	flag := ""
	if n.Witness {
		flag = " --witness"
	}
	w.head("Then, on a machine of the cluster:")
	w.command("sudo %s members add %d --address %s%s", p.program(p.Nodes[0]), n.ID, shellWord(p.raftAddress(n)), flag)
	w.command("sudo %s status --wait 24h", p.program(p.Nodes[0]))
}

// growFromOne advises members set, because it admits the second and the third node together. The cluster then never has two voters,
// with which it would stop when either is down.
func (w *page) growFromOne(p *Plan, dir string) {
	first := p.Nodes[0]
	if len(p.Nodes) == 2 {
		w.head("A cluster of two stops when either node is down, so first run lockstep init add for a third node. Then, on %s:", first.Name)
	} else {
		w.head("Then, when nodes %d and %d both run, on %s:", p.Nodes[1].ID, p.Nodes[2].ID, first.Name)
	}

	flag := ""
	for _, n := range p.Nodes {
		if n.Witness {
			flag = fmt.Sprintf(" --witness %d", n.ID)
		}
	}
	w.command("sudo lockstep init install %s", shellWord(filepath.Join(dir, first.Folder())))
	w.command("sudo %s members set --wait 24h%s", p.program(first), flag)
}
