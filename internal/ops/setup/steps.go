package setup

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"lockstep/internal/ops/container"
	"lockstep/internal/ops/kafkaconf"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/shell"
)

const usualConfig = "/etc/lockstep/" + configFile

// shellWord quotes text for a command that the operator copies.
func shellWord(text string) string {
	if strings.HasPrefix(text, "-") {
		text = "./" + text
	}
	return shell.Quote(text)
}

// page collects the instructions that are printed for the operator. It replaces unprintable characters.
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

// copy shows how a folder, and any other files, get to a node's machine.
func (w *page) copy(dir string, n Node, others ...string) {
	host := n.Name
	if strings.Contains(host, ":") {
		host = "[" + host + "]"
	}
	folder := filepath.Join(dir, n.Folder())
	if !filepath.IsAbs(folder) && strings.Contains(folder, ":") {
		folder = "./" + folder // scp would take it for a host
	}
	w.command("scp -rp %s %s", strings.Join(append(others, shellWord(folder)), " "), shellWord(host+":"))
}

// brokerLines prints the settings in a folder's broker.properties, without secrets.
func (w *page) brokerLines(title, path string, raw []byte) {
	if raw == nil { // they are in a Compose file
		return
	}
	entries, _ := kafkaconf.Parse(raw) // it was just written
	w.head("%s (%s):", title, shellWord(path))
	for _, line := range formatLines(kafkaconf.Collect(entries), true) {
		w.line("  %s", line)
	}
}

// start shows the commands on the machine of a node whose broker is new.
func (w *page) start(p *Plan, n Node) {
	if p.Containers != nil {
		w.startContainers(p, n)
		return
	}
	if n.Witness {
		w.head("On %s, the witness:", n.Name)
		w.command("lockstep init install %s", n.Folder())
		w.command("systemctl enable --now lockstep")
		return
	}
	w.head("On %s, as root, with Java 17 and an unpacked Apache Kafka 4:", n.Name)
	w.command("lockstep init install %s --kafka %s", n.Folder(), someKafka)
	w.startFloating(n)
	w.command("systemctl enable --now %s lockstep", DefaultUnit)
}

// someKafka is where the manual unpacks Kafka.
const someKafka = "/opt/kafka_2.13-4.3.1"

// exchange prints the optional last step: replacing the original broker with a new Kafka.
func (w *page) exchange(p *Plan, dir string) {
	first := p.Nodes[0]
	if !p.Moved || !slices.ContainsFunc(p.Nodes[1:], func(n Node) bool { return !n.Witness }) {
		return
	}
	w.head("Last, to leave ZooKeeper, or to replace the first broker by one like the others. Clients continue, and its files stay. On %s:", first.Name)
	if p.Containers != nil {
		w.command("sh %s", strings.Join(append([]string{shellWord(filepath.Join(dir, first.Folder(), container.ExchangeScript))}, kinds[p.Kind].exchangeFlags...), " "))
		return
	}
	w.command("lockstep init install %s --kafka %s", shellWord(filepath.Join(dir, first.Folder())), someKafka)
	w.swapBroker(p.program(first), cmp.Or(kinds[p.Kind].unit, "kafka"), DefaultUnit, kinds[p.Kind].exchangeFlags...)
}

// swapBroker prints commands that switch the systemd units, but only if lockstep exchange begin succeeds. The node's restart
// gives it the new broker's log directory.
func (w *page) swapBroker(program, oldUnit, newUnit string, flags ...string) {
	w.command("%s && systemctl disable --now %s && systemctl restart lockstep && systemctl enable --now %s",
		strings.Join(append([]string{program, "exchange begin"}, flags...), " "), oldUnit, newUnit)
	w.command("%s exchange finish", program)
}

func (p *Plan) firstSteps(o Options, b *Broker, files tree, notes []string) string {
	w := new(page)
	first := p.Nodes[0]
	others := p.Nodes
	w.line("%s has a folder for each node of the cluster %s. Nothing else was changed.", shellWord(o.Dir), p.ClusterID)
	w.line("The certificates are valid until %s.", files.validUntil())
	if p.Moved {
		others = others[1:]
		w.brokerLines("lockstep migrate adds these lines to the file of the broker in service", filepath.Join(o.Dir, first.Folder(), brokerFile), files[filepath.Join(first.Folder(), brokerFile)])
		w.line("These lines concern only the broker. The node gives clients the values that the broker had before, so they see no change.")
	}
	if len(others) > 0 {
		w.head("Copy the folders:")
	}
	for _, n := range others {
		w.copy(o.Dir, n, p.programToCopy()...)
	}
	if p.Moved && p.Containers != nil {
		w.moveContainer(p, o)
	} else if p.movesOtherBroker() {
		w.moveOtherBroker(p, o, b, files)
	} else if p.Moved {
		w.head("On %s. This checks the broker, and asks before it restarts it:", first.Name)
		w.migrate(filepath.Join(o.Dir, first.Folder()), o.Source.flags())
	}
	for _, n := range others {
		w.start(p, n)
	}
	w.head("Then, on %s:", first.Name)
	last := "status --wait 5m"
	if p.Moved && len(others) > 0 {
		last = "members set --wait 24h"
		if i := slices.IndexFunc(others, func(n Node) bool { return n.Witness }); i >= 0 {
			last += fmt.Sprintf(" --witness %d", others[i].ID)
		}
	}
	w.command("sudo %s %s", p.program(first), last)
	w.statusPage(p, o.Dir)
	w.exchange(p, o.Dir)
	w.notes(append(notes, fmt.Sprintf("Move %s to a safe place outside these machines. Anyone who has its %s can impersonate any "+
		"node, and lockstep init add and renew need it.", shellWord(o.Dir), ownCAKey)))
	return w.String()
}

// restartBroker puts the node in front of its broker.
const restartBroker = "systemctl restart kafka && systemctl enable --now lockstep"

// FirstFolder is the default folder of lockstep migrate.
const FirstFolder = OperatorDir + "/node-1"

func (w *page) migrate(folder, flags string) {
	if filepath.Clean(folder) != FirstFolder {
		flags = " " + shellWord(folder) + flags
	}
	w.command("sudo lockstep migrate%s", flags)
}

// moveBroker prints the steps of a migration by hand. The second doctor reads what was written since the first, so that clients
// need not wait for that.
func (w *page) moveBroker(program string) {
	w.command("%s doctor --cut-off", program)
	w.command("%s doctor --cut-off && %[1]s cut-off %s", program, restartBroker)
	w.head("Do this now. Until the node runs, any restart of the broker, such as at a reboot or after a crash, locks all clients out.")
}

// statusPage prints the address at which a browser reaches the first node. admin.tls is on, and the name is in its certificate.
func (w *page) statusPage(p *Plan, dir string) {
	w.head("The status page is then at https://%s/", kafkaconf.Endpoint{Host: p.Nodes[0].Name, Port: p.AdminPort})
	w.line("Its certificate is from the CA in %s. Import that file into your browser, or accept its warning.", shellWord(filepath.Join(dir, ownCA)))
	w.line("Log in with the token in %s.", shellWord(p.installed(p.Nodes[0], tokenFile)))
}

// flags returns the flags with which doctor reaches the broker before its restart.
func (s Source) flags() (text string) {
	if s.Address != "" {
		text += " --broker " + shellWord(s.Address)
	}
	if s.CommandConfig != "" {
		text += " --command-config " + shellWord(s.CommandConfig)
	}
	return text
}

// program returns the lockstep command, prefixed with LOCKSTEP_CONFIG if the node's file is not in the default place.
func (p *Plan) program(n Node) string { return programFor(p.installed(n, configFile)) }

func programFor(config string) string {
	if config != usualConfig {
		return "LOCKSTEP_CONFIG=" + shellWord(config) + " lockstep"
	}
	return "lockstep"
}

func (p *Plan) addSteps(dir string, n Node, folder tree, notes []string) string {
	w := new(page)
	w.line("%s is the folder of node %d. Its certificates are valid until %s.", shellWord(filepath.Join(dir, n.Folder())), n.ID, folder.validUntil())
	if !n.Witness {
		w.brokerLines("With --broker-config in place of --kafka, init install adds these lines to the file of its broker", filepath.Join(dir, n.Folder(), brokerFile), folder[brokerFile])
	}
	w.head("Copy the folder:")
	w.copy(dir, n, p.programToCopy()...)
	w.start(p, n)
	w.join(p, dir, n)

	notes = append(notes, fmt.Sprintf("Every firewall, also that of the first machine, must let the nodes reach each other's ports %d and %d.", p.RaftPort, p.AdminPort))
	if n.Floating != nil {
		notes = append(notes, fmt.Sprintf("Set floating.addresses to [%s] on the other nodes too, and restart lockstep-floating and lockstep on one machine at a time. "+
			"With TLS, first renew their certificates.", strings.Join(p.floatingEntries(), ", ")))
	}
	if !n.Witness && !p.hasBackup(n) {
		notes = append(notes, "Only the first machine has the backup's directory, so this node gets no backup settings, and the backup "+
			"pauses while that machine is down. For a share or a bucket, see docs/operating/backup.md.")
	}
	if !n.Witness {
		notes = append(notes, p.clientNameNotes(n)...)
	}
	w.notes(append(notes, p.peerNote(n)))
	return w.String()
}

func (p *Plan) renewSteps(dir string, nodes []Node, end string, notes []string) string {
	w := new(page)
	w.line("The folders in %s have new certificates, valid until %s.", shellWord(dir), end)
	w.head("Copy them:")
	for _, n := range nodes {
		w.copy(dir, n, p.programToCopy()...)
	}
	w.head("On each machine, in any order. No node needs a restart:")
	program := "lockstep"
	if p.Containers != nil {
		program = "sudo ./lockstep"
	}
	w.command("%s init install node-ID --certificates", program)
	w.notes(notes)
	return w.String()
}

func (in *installer) steps() string {
	w := new(page)
	program := programFor(filepath.Join(in.dir, configFile))
	for _, what := range in.did {
		w.line("%s", what)
	}
	for _, c := range in.changes {
		w.line("wrote %s", shellWord(c.path))
	}
	if len(in.changes) == 0 && in.did == nil {
		w.line("Everything is in place already.")
	}
	in.nextSteps(w, program)
	if in.cfg.FloatingAddresses() != nil && !in.Certificates {
		w.head("Before the node starts, for its floating address:")
		w.command(startFloating)
	}
	w.notes(in.notes)
	return w.String()
}

func (in *installer) nextSteps(w *page, program string) {
	switch {
	case in.Certificates:
		w.line("The node uses the certificates for new connections.")
	case in.Folder == "" || IsForCompose(in.Folder):
		w.line("Nothing is started or restarted yet.")
	case in.brokerFile != "" && !in.hasRun() && in.isOnlyNode() && in.cfg.Backup.To != "":
		w.restoreOnlyNode(program, in.NewBroker.Unit)
	case in.brokerFile != "" && !in.newDisk && !in.isOnlyNode() && (in.inService() || in.hasRun()):
		w.head("Nothing is stopped or started yet. Unless %s is in service already, next, with the name of the old broker's unit:", in.NewBroker.Unit)
		w.swapBroker(program, "kafka", in.NewBroker.Unit)
	case in.brokerFile != "" && in.hasRun() && in.isOnlyNode():
		w.head("Nothing is stopped or started yet. raft.peers lists no other node, so no other broker could fill %s.", in.NewBroker.Unit)
		w.line("To replace a working broker, first add nodes: docs/operating/exchange.md. If its files are lost, see %s.", finding.OnlyNodePage)
	case in.newDisk && in.hasRun():
		w.head("Nothing is restarted yet. Next, so that the node fills its broker:")
		w.command("systemctl daemon-reload") // the unit may name another Kafka now
		w.command("systemctl restart %s lockstep", in.NewBroker.Unit)
	case in.brokerFile != "":
		w.head("Nothing is started yet. Next:")
		w.command("systemctl enable --now %s lockstep", in.NewBroker.Unit)
	case otherStepsIn(in.Folder) != nil:
		w.head("Nothing is started or restarted yet. Next:")
		w.commands(otherStepsIn(in.Folder))
	case in.cfg.Node.Witness:
		w.head("Nothing is started yet. Next:")
		w.command("systemctl enable --now lockstep")
	case in.gainsPeers && in.hasRun():
		w.line("The node needs no restart for its new peers.")
	case in.BrokerFile == "" && len(in.changes) == 0 && in.hasRun(): // nothing is left to do
	case in.BrokerFile == "" && in.inService() && !in.hasRun():
		w.head("Nothing is started or restarted yet. Next:")
		w.migrate(in.Folder, "")
	default:
		w.head("Nothing is started or restarted yet. Next:")
		if in.BrokerFile == "" {
			w.command("# add the lines of %s to the broker's file", shellWord(filepath.Join(in.Folder, brokerFile)))
		}
		if in.inService() && !in.hasRun() {
			w.moveBroker(program)
			break
		}
		if slices.Equal(in.cfg.Raft.Founders, []int32{in.cfg.Node.ID}) {
			w.command("%s doctor", program)
		}
		w.command(restartBroker)
	}
}
