package setup

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"

	"lockstep/internal/ops/kafkaconf"
)

const usualConfig = "/etc/lockstep/" + configFile

var plainWord = regexp.MustCompile(`^[A-Za-z0-9_./:=,@+-]+$`)

// shellWord quotes text for a command that the operator copies.
func shellWord(text string) string {
	if strings.HasPrefix(text, "-") {
		text = "./" + text
	}
	if plainWord.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

// page is text for the operator. No control character gets into it.
type page struct{ strings.Builder }

func (w *page) line(format string, args ...any) {
	w.WriteString(strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return '?'
		}
		return r
	}, fmt.Sprintf(format, args...)) + "\n")
}

func (w *page) head(format string, args ...any) {
	w.line("")
	w.line(format, args...)
}

func (w *page) command(format string, args ...any) { w.line("  "+format, args...) }

func (w *page) notes(notes []string) {
	if len(notes) > 0 {
		w.head("Take care:")
	}
	for _, note := range notes {
		w.line("  - %s", note)
	}
}

func (w *page) copy(dir string, n Node) {
	host := n.Name
	if strings.Contains(host, ":") {
		host = "[" + host + "]"
	}
	folder := filepath.Join(dir, n.Folder())
	if !filepath.IsAbs(folder) && strings.Contains(folder, ":") {
		folder = "./" + folder // scp would take it for a host
	}
	w.command("scp -rp %s %s", shellWord(folder), shellWord(host+":"))
}

// brokerLines shows the lines of a folder.
func (w *page) brokerLines(whose, path string, raw []byte) {
	if raw == nil { // they are in a Compose file
		return
	}
	entries, _ := kafkaconf.Parse(raw) // it was just written
	w.head("--broker-config adds these lines to the file of %s (%s):", whose, shellWord(path))
	for _, line := range formatLines(kafkaconf.Collect(entries), true) {
		w.line("  %s", line)
	}
}

// start shows the commands on the machine of a node whose broker is new.
func (w *page) start(p *Plan, n Node, brokerFile string) {
	if p.Containers != nil {
		w.startContainers(n)
		return
	}
	if n.Witness {
		w.head("On %s, the witness:", n.Name)
		w.command("lockstep init install %s", n.Folder())
		w.command("systemctl enable --now lockstep")
		return
	}
	w.head("On %s, whose broker is formatted, empty and stopped:", n.Name)
	w.command("lockstep init install %s --broker-config %s", n.Folder(), brokerFile)
	w.command("systemctl enable --now kafka lockstep")
}

// someBrokerFile stands for a file whose name is not known.
const someBrokerFile = "/path/to/server.properties"

func (p *Plan) firstSteps(o Options, b *Broker, files tree, notes []string) string {
	w, first, others := new(page), p.Nodes[0], p.Nodes
	properties := someBrokerFile
	if path, err := filepath.Abs(o.Source.File); err == nil && o.Source.File != "" {
		properties = shellWord(path) // the other machines likely have theirs there, too
	}
	w.line("%s has a folder for each node of the cluster %s. Nothing else was changed.", shellWord(o.Dir), p.ClusterID)
	if p.Moved {
		others = others[1:]
		w.brokerLines("the broker in service", filepath.Join(o.Dir, first.Folder(), brokerFile), files[filepath.Join(first.Folder(), brokerFile)])
	}
	if len(others) > 0 {
		w.brokerLines("a new broker", filepath.Join(o.Dir, others[0].Folder(), brokerFile), files[filepath.Join(others[0].Folder(), brokerFile)])
		w.head("Copy the folders:")
	}
	for _, n := range others {
		w.copy(o.Dir, n)
	}
	if p.Moved && p.Containers != nil {
		w.moveContainer(p, o, b)
	} else if p.Moved {
		w.head("On %s, as root. Clients pause while the broker restarts:", first.Name)
		w.command("lockstep init install %s --broker-config %s", shellWord(filepath.Join(o.Dir, first.Folder())), properties)
		w.command("lockstep doctor --config %s%s", shellWord(p.installed(first, configFile)), o.Source.flags())
		w.command("systemctl restart kafka && systemctl enable --now lockstep")
	}
	if kafkaconf.IsLoopback(first.Name) {
		properties = someBrokerFile // on one machine each broker has another
	}
	for _, n := range others {
		w.start(p, n, properties)
	}
	w.head("Then, on %s:", first.Name)
	last := "status --wait 5m"
	if p.Moved && len(others) > 0 {
		last = "members set --wait 24h"
		if i := slices.IndexFunc(others, func(n Node) bool { return n.Witness }); i >= 0 {
			last += fmt.Sprintf(" --witness %d", others[i].ID)
		}
	}
	w.command("%s %s", p.program(first), last)
	w.notes(append(notes, fmt.Sprintf("Move %s to a safe place that is none of these machines. Whoever has its %s can be any node, and lockstep init add and renew need it.", shellWord(o.Dir), ownCAKey)))
	return w.String()
}

// flags returns how the doctor reaches the broker before its restart.
func (s Source) flags() (text string) {
	if s.Address != "" {
		text += " --broker " + shellWord(s.Address)
	}
	if s.CommandConfig != "" {
		text += " --command-config " + shellWord(s.CommandConfig)
	}
	return text
}

// program returns the beginning of a command that finds the node.
func (p *Plan) program(n Node) string {
	if config := p.installed(n, configFile); config != usualConfig {
		return "LOCKSTEP_CONFIG=" + shellWord(config) + " lockstep"
	}
	return "lockstep"
}

func (p *Plan) addSteps(dir string, n Node, folder tree, notes []string) string {
	w, flag := new(page), ""
	w.line("%s is the folder of node %d.", shellWord(filepath.Join(dir, n.Folder())), n.ID)
	if n.Witness {
		flag = " --witness"
	} else {
		w.brokerLines("its broker", filepath.Join(dir, n.Folder(), brokerFile), folder[brokerFile])
	}
	w.head("Copy the folder:")
	w.copy(dir, n)
	w.start(p, n, someBrokerFile)
	w.head("Then, on a machine of the cluster:")
	w.command("%s members add %d --address %s%s", p.program(p.Nodes[0]), n.ID, shellWord(p.raftAddress(n)), flag)
	if len(p.Nodes) == 2 {
		notes = append(notes, fmt.Sprintf("Add this node to raft.peers of node %d. If that one loses its data_dir, it finds the cluster only there.", p.Nodes[0].ID))
	}
	w.notes(notes)
	return w.String()
}

func renewSteps(dir string, nodes []Node, end time.Time, notes []string) string {
	w := new(page)
	w.line("The folders in %s have new certificates, valid until %s.", shellWord(dir), end.UTC().Format(time.DateOnly))
	w.head("Copy them:")
	for _, n := range nodes {
		w.copy(dir, n)
	}
	w.head("On each machine, in any order. No node needs a restart:")
	w.command("lockstep init install node-ID --certificates")
	w.notes(notes)
	return w.String()
}

func (in *installer) steps() string {
	w := new(page)
	for _, c := range in.changes {
		w.line("wrote %s", shellWord(c.path))
	}
	if len(in.changes) == 0 {
		w.line("Everything is in place already.")
	}
	switch {
	case in.Certificates:
		w.line("The node uses the certificates for new connections.")
	case IsForCompose(in.Folder):
		w.line("Nothing is started or restarted yet.")
	case in.cfg.Node.Witness:
		w.head("Nothing is started yet. Next:")
		w.command("systemctl enable --now lockstep")
	default:
		w.head("Nothing is started or restarted yet. Next:")
		if in.BrokerFile == "" {
			w.command("# add the lines of %s to the broker's file", shellWord(filepath.Join(in.Folder, brokerFile)))
		}
		if slices.Equal(in.cfg.Raft.Founders, []int32{in.cfg.Node.ID}) {
			w.command("lockstep doctor --config %s", shellWord(filepath.Join(in.dir, configFile)))
		}
		w.command("systemctl restart kafka && systemctl enable --now lockstep")
	}
	w.notes(in.notes)
	return w.String()
}
