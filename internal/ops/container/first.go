package container

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"lockstep/internal/ops/kafkaconf"
)

// Move describes how the existing broker is put behind its node.
type Move struct {
	Node
	Records Records
	// Settings are the broker's current settings. Lines are the settings to add or override, and Unset those to remove.
	Settings, Lines kafkaconf.Properties
	Unset           []string
	ClusterID       string   // with which its storage was formatted
	Files           []string // of the node's directory
	Secrets         string   // the one of Files that is not public, or empty
	Machines        []string // the names of all
	// Host paths: Relay is the lockstep binary, Copies the directory that receives log directories which are on no volume, and
	// Starter the patched start script that First may return.
	Relay, Copies, Starter string
	// DoctorFlags are those with which lockstep doctor reaches the broker.
	DoctorFlags []string
}

// relayProgram is where Move.Relay is mounted in the containers.
const relayProgram = "/.lockstep"

// File returns the name of the first machine's Compose file in its folder.
func (b *Broker) File() string {
	if len(b.Files) > 0 {
		return OverrideFile
	}
	return WholeFile
}

// TakesArguments reports whether the new settings go on the broker's command line, which every user of the machine can read.
func (b *Broker) TakesArguments() bool { return b.call() != nil || b.needsStarter() }

// startsKafka is the end of the last line of kafka-server-start.sh.
const startsKafka = `kafka.Kafka "$@"`

// needsStarter reports whether an unknown script starts Kafka. The variables that it reads are unknown, so a patched copy of
// kafka-server-start.sh passes the settings instead.
func (b *Broker) needsStarter() bool {
	if b.running == nil || !strings.Contains(b.running.starterText, startsKafka) || b.call() != nil {
		return false
	}
	img := b.family()
	return img == nil || img.takesOverrides || setsListeners.MatchString(strings.Join(slices.Concat(b.start()), " "))
}

// First returns the Compose file for the existing broker's machine, and the text of Move.Starter if it needs one.
func (b *Broker) First(m Move) (file, starter []byte, err error) {
	p := b.connected(m)
	if starter, err = b.setStart(p, m); err != nil {
		return nil, nil, err
	}

	head := fileHead
	if len(b.Files) > 0 {
		head += "# Without this file, Compose would give the broker its ports back, and clients would write past the node.\n" +
			"# Run lockstep init update after each change to the project's files.\n"
	}
	file, err = encode(head, p)
	return file, starter, err
}

// connected returns the first machine's services, without the broker's command and settings.
func (b *Broker) connected(m Move) *project {
	p := b.newProject(m.Node)
	s := &service{Environment: environment{movedMark: new("yes")}}
	p.Services[b.Service] = s

	if len(b.Files) == 0 && b.running != nil {
		b.describe(p, s)
	}
	if !b.restarts {
		s.Restart = restarting
	}
	b.connect(p, m)
	return p
}

// setStart adds the broker's command, settings and mounts. It returns the text of Move.Starter if it needs one.
func (b *Broker) setStart(p *project, m Move) (starter []byte, _ error) {
	s := p.Services[b.Service]
	words, args, err := b.setLines(s, m)
	if err != nil {
		return nil, err
	}

	if b.needsStarter() {
		starter = []byte(strings.ReplaceAll(b.running.starterText, startsKafka, startsKafka+" "+Command(args...)))
		s.Volumes = append(s.Volumes, Mount{Type: bind, Source: m.Starter, Target: b.running.starter, ReadOnly: true})
	}
	m.keepRecords(p, s)
	s.mountFiles(m.Files)

	words = formatOnce(words, m.ClusterID)
	if !b.HostNetwork {
		s.Command = words
	} else if !slices.Equal(words, slices.Concat(b.start())) {
		s.Entrypoint, s.Command = words[:1], words[1:]
	}
	return starter, nil
}

// describe writes the full service definition, for a container of docker run that has no Compose file to override.
func (b *Broker) describe(p *project, s *service) {
	p.Name, s.Options, s.HealthCheck = b.Project.Name, b.running.options, b.running.healthCheck
	s.Image, s.Hostname, s.User, s.WorkingDir, s.Entrypoint, s.Command = b.Image, b.Hostname, b.User, b.WorkingDir, b.Entrypoint, b.Command
	s.ExtraHosts = slices.Clone(b.running.extraHosts)
	for name, value := range b.Env {
		s.Environment[name] = &value
	}
	s.NetworkMode, s.Volumes = p.Services[NodeService].NetworkMode, slices.Clone(b.Mounts)
	for _, m := range b.Mounts {
		if m.Type == volume && m.Source != "" {
			p.Volumes[m.Source] = resource{External: true}
		}
	}
	for name := range b.Networks {
		p.Networks[name] = resource{External: name != defaultNetwork}
	}
}

// keepRecords mounts the copied log directories, and names anonymous volumes, which docker compose down would orphan.
func (m Move) keepRecords(p *project, s *service) {
	for _, dir := range m.Records.copied {
		s.Volumes = append(s.Volumes, Mount{Type: bind, Source: m.Copies + dir, Target: dir})
	}
	for i, kept := range m.Records.kept {
		if kept.anonymous && !slices.Contains(m.Records.kept[:i], kept) {
			name := "lockstep-records-" + strconv.Itoa(i+1)
			p.Volumes[name], s.Volumes = resource{Name: kept.Source, External: true}, append(s.Volumes, Mount{Type: volume, Source: name, Target: kept.Target})
		}
	}
}

// setLines applies the new settings as flags, variables or --override, depending on the image. It returns the command line, and
// the --override arguments.
func (b *Broker) setLines(s *service, m Move) (words, args []string, err error) {
	img, call, lines := b.image(), b.call(), maps.Clone(m.Lines)
	for name, value := range img.movedEnv {
		s.Environment[name] = &value
	}
	if img.flags != nil {
		return b.withFlags(call, m), nil, nil
	}
	if m.Records.pinned != "" {
		lines[keyLogDirs] = m.Records.pinned
	}
	if err := b.unset(s, m, lines); err != nil {
		return nil, nil, err
	}
	words = slices.Concat(b.start())
	if !b.TakesArguments() {
		return words, nil, b.setVariables(s, m, lines)
	}
	for _, key := range slices.Sorted(maps.Keys(lines)) {
		args = append(args, overrideFlag, key+"="+lines[key])
	}
	if call != nil {
		words = call.with(args)
	}
	return words, args, nil
}

func (b *Broker) setVariables(s *service, m Move, lines kafkaconf.Properties) error {
	img := b.image()
	if written, _ := b.writtenSettings(); img.onlyUnset && len(written) == 0 { // they were checked when the broker was read
		for key, value := range img.kraft {
			lines[key] = cmp.Or(lines[key], m.Settings[key], value)
		}
	}
	if img.takesOverrides {
		s.Environment["ALLOW_PLAINTEXT_LISTENER"] = new("yes") // TLS ends at the node
	}
	for key, value := range lines {
		variable, err := img.variable(key)
		if err != nil {
			return err
		}
		for _, name := range append(b.variables(key), variable) {
			s.Environment.setting(name, value)
		}
	}
	return nil
}

// unset removes the variables of m.Unset. If a setting cannot be removed, it drops the conflicting keys from lines, or fails.
func (b *Broker) unset(s *service, m Move, lines kafkaconf.Properties) error {
	inFile, _ := b.readSettings(b.image().baseFile) // it was checked when the broker was read
	call := b.call()
	for _, key := range m.Unset {
		variables := b.variables(key)
		if variables != nil && inFile[key] == "" && (call == nil || !call.own) && !b.needsStarter() && !slices.ContainsFunc(variables, b.Project.passes) {
			for _, variable := range variables {
				delete(s.Environment, variable)
				if len(b.Files) > 0 {
					s.Environment[variable] = nil
				}
			}
			continue
		}
		listeners, _, _ := lines.Listeners() // they were just written
		protocol := strings.ToUpper(m.Settings[key])
		if l := kafkaconf.Find(listeners, protocol); key != "security.inter.broker.protocol" || l == nil || l.Protocol != protocol {
			return fmt.Errorf("the broker cannot keep %s behind a node, and a Compose file cannot take it away: delete it in .env, in the command or in the broker's file", key)
		}
		delete(lines, "inter.broker.listener.name")
		delete(lines, "sasl.mechanism.inter.broker.protocol")
	}
	return nil
}

// withFlags returns the command line that starts a broker other than Kafka at its new address.
func (b *Broker) withFlags(call *call, m Move) []string {
	f, at := b.image().flags, m.Broker.At
	listeners, _, _ := m.Lines.Listeners() // they were just written
	if len(listeners) > 0 {
		at = listeners[0].Advertised
	}
	_, args := takeFlag(call.fields(), f.listen)
	_, args = takeFlag(args, f.advertise)
	listen, host := at.String(), nodeHost
	if f.hostOnly {
		listen = at.Host
	}
	if b.HostNetwork {
		host = "127.0.0.1"
	}
	args = append(args, f.listen+"="+listen, f.advertise+"="+at.String())
	for _, arg := range f.atNode {
		if strings.Contains(arg, "%") {
			arg = fmt.Sprintf(arg, host, m.Listeners[0].Port)
		}
		args = append(args, arg)
	}
	return call.only(args)
}
