package setup

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"lockstep/configs"
	"lockstep/internal/ops/container"
	"lockstep/internal/ops/kafkaconf"
)

// Containers says that each machine runs its broker and its node with Compose.
type Containers struct {
	Broker *container.Broker `json:"broker"`
	Image  string            `json:"image"` // the nodes'
	// Unset are the first broker's settings that Kafka would refuse beside Lockstep's.
	Unset []string `json:"unset,omitempty"`
}

// readContainer reads the broker from a Compose file, or from the output of docker inspect.
func readContainer(ctx context.Context, s Source, raw []byte) (*Broker, error) {
	c, err := container.Read(ctx, s.File, raw, s.Service)
	if err != nil {
		return nil, err
	}
	written, err := c.Settings()
	if err != nil {
		return nil, err
	}
	b, err := newBroker(written, c.Surroundings())
	b.Container = c
	return b, err
}

// reached returns where this machine reaches a listener of the broker. Its port is 0 if nowhere.
func (b *Broker) reached(l kafkaconf.Listener) kafkaconf.Endpoint {
	at := l.Bound
	if b.Container != nil && !b.Container.HostNetwork {
		at = b.Container.Published(at.Port)
	}
	if at.Everywhere() {
		at.Host = "127.0.0.1"
	}
	return at
}

// takeContainer puts the broker's settings as the machine sees them, and returns notes for the operator.
func (p *Plan) takeContainer(b *Broker, o Options) (notes []string, err error) {
	c := b.Container
	if c == nil {
		return nil, nil
	}
	p.Version, p.Containers = containersVersion, &Containers{Broker: c, Image: o.Image}
	if p.Moved {
		if notes, err = c.CheckStorage(b.Settings); err != nil {
			return nil, err
		}
	}
	for key, file := range b.Settings {
		if strings.HasSuffix(key, "store.location") {
			b.Settings[key] = cmp.Or(c.HostPath(file), file)
		}
	}
	for _, m := range c.SharedFiles() {
		notes = append(notes, fmt.Sprintf("The new brokers mount %s too: copy it to their machines first.", shellWord(m.Source)))
	}
	if c.HostNetwork {
		return notes, nil
	}
	if first := p.Nodes[0].Name; kafkaconf.IsLoopback(first) {
		return nil, fmt.Errorf("in a container %s is that container itself: write the names by which the machines reach each other", first)
	}
	clients, controllers, err := b.Settings.Listeners()
	for i := range clients {
		l := &clients[i]
		if l.Advertised = cmp.Or(l.Advertised, l.Bound); l.Advertised.Everywhere() {
			l.Advertised.Host = c.Service // Kafka then names its container, which only other containers know
		}
		if !kafkaconf.IsLoopback(l.Bound.Host) {
			l.Bound.Host = "" // a container's own name is no limit on who gets there
		}
	}
	b.Settings.SetListeners(slices.Concat(clients, controllers))
	return append(notes, fmt.Sprintf("Only the node reaches the broker's container afterwards, and localhost in it is not the cluster. "+
		"Run Kafka's tools with --bootstrap-server %s and its port.", p.Nodes[0].Name)), err
}

// checkPublished names the listeners that only the first machine reached. The others must open them to
// the network. As in movedInterfaces, the operator must have chosen that for one without a login.
func (p *Plan) checkPublished(b *Broker, chosen bool) (notes []string, err error) {
	if !p.bridged() || len(p.Nodes) == 1 {
		return nil, nil
	}
	for _, l := range p.Listeners {
		if at := b.Container.Published(l.Bound.Port); at.Port != 0 && !kafkaconf.IsLoopback(at.Host) {
			continue
		}
		what := fmt.Sprintf("is not published to other machines. New nodes publish port %d to all who reach them", l.Bound.Port)
		if !needsLogin(b, l) && p.User != "" && !chosen {
			return nil, fmt.Errorf("the listener %q needs no login, and %s: leave it out of --listeners, which closes it; to open it, name it in --listeners", l.Name, what)
		}
		notes = append(notes, fmt.Sprintf("The listener %q %s. If it is private, give that port a host_ip in their %s.", l.Name, what, container.WholeFile))
	}
	return notes, nil
}

// noteConflicts finds the settings that the brokers must lose.
func (p *Plan) noteConflicts(b *Broker) {
	if p.Containers == nil {
		return
	}
	lines := p.brokerLines(p.Nodes[0], "", "")
	for key := range b.Settings {
		if conflicts(key, b.Settings, lines) {
			p.Containers.Unset = append(p.Containers.Unset, key)
		}
	}
	slices.Sort(p.Containers.Unset)
}

// bridged reports whether a node and its broker each have a network namespace of their own.
func (p *Plan) bridged() bool { return p.Containers != nil && !p.Containers.Broker.HostNetwork }

// putCompose adds a machine's Compose file to its folder. lines is nil for a witness.
func (p *Plan) putCompose(t tree, n Node, lines kafkaconf.Properties) (err error) {
	c := p.Containers
	machine := container.Node{Image: c.Image, Config: p.installed(n, configFile), First: p.isFirst(n), Witness: n.Witness,
		OwnPorts: []int{p.RaftPort, p.AdminPort}, Lines: lines, Unset: c.Unset, BrokerPort: p.OwnPort}
	for _, l := range p.Listeners {
		machine.ListenerPorts = append(machine.ListenerPorts, l.Bound.Port)
	}
	if p.certified() != nil {
		machine.BrokerFiles = []string{p.installed(n, brokerKeystore), p.installed(n, brokerTrust)}
	}
	t[c.Broker.File(machine.First)], err = c.Broker.Compose(machine)
	return err
}

// IsForCompose reports whether a node's folder has a Compose file.
func IsForCompose(folder string) bool {
	return exists(filepath.Join(folder, container.WholeFile)) || exists(filepath.Join(folder, container.OverrideFile))
}

// startContainers shows the commands on the machine of a new node.
func (w *page) startContainers(n Node) {
	w.head("On %s, which needs the node's image:", n.Name)
	w.command("sudo lockstep init install %s", n.Folder())
	w.command("docker compose --file %s up --detach", filepath.Join(n.Folder(), container.WholeFile))
}

// moveContainer shows the commands on the machine of the broker in service.
func (w *page) moveContainer(p *Plan, o Options, b *Broker) {
	first, c := p.Nodes[0], p.Containers.Broker
	folder := filepath.Join(o.Dir, first.Folder())
	file := shellWord(filepath.Join(folder, c.File(true)))
	if o.Source.Address == "" { // the doctor cannot guess a published port
		i := slices.IndexFunc(p.Listeners, func(l Listener) bool { return b.reached(l.Listener).Port != 0 })
		o.Source.Address = cmp.Or(b.askedAt, b.reached(p.Listeners[max(i, 0)].Listener).String())
	}
	w.head("On %s, which needs the image %s. Clients pause while the broker restarts:", first.Name, shellWord(p.Containers.Image))
	w.command("sudo lockstep init install %s", shellWord(folder))
	w.command("sudo lockstep doctor --config %s%s", shellWord(p.installed(first, configFile)), o.Source.flags())
	if len(c.Files) == 0 {
		w.command("docker update --restart no %[1]s && docker stop %[1]s && docker compose --file %s up --detach", shellWord(c.Service), file)
		return
	}
	dir, name := filepath.Dir(c.Files[0]), container.OverrideFile
	if !c.LoadsOverride() {
		name = "compose.lockstep.yaml"
	}
	w.command("cp -n %s %s", file, shellWord(filepath.Join(dir, name)))
	w.command("cd %s", shellWord(dir))
	if !c.LoadsOverride() {
		w.command("# set this in .env, and pass no --file from now on: COMPOSE_FILE=%s", strings.Join(append(slices.Clone(c.Files), name), ":"))
	}
	w.command("docker compose up --detach %s", container.NodeService)
}

// needsLogin reports whether a listener refuses a client without a password or a certificate.
func needsLogin(b *Broker, l Listener) bool {
	return configs.Authenticated(l.Protocol) || configs.Encrypted(l.Protocol) && b.Settings.ClientAuth(l.Listener) == configs.ClientAuthRequired
}

// prepareContainers adds what a folder with a Compose file needs.
func (in *installer) prepareContainers() error {
	if in.Program != "" && IsForCompose(in.Folder) {
		_, err := os.Stat(in.Program)
		return err
	}
	return nil
}
