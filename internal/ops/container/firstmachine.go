package container

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"lockstep/internal/ops/kafkaconf"
	"lockstep/internal/sys/shell"
)

// Migration describes how the existing broker is put behind its node.
type Migration struct {
	Node
	Storage Storage
	// Settings are the broker's current settings. The migration adds or overrides NewSettings, and removes RemovedSettings.
	Settings, NewSettings kafkaconf.Properties
	RemovedSettings       []string
	ClusterID             string   // the id with which the broker's storage was formatted
	Files                 []string // files in the node's configuration directory that the broker mounts
	SecretsFile           string   // the file in Files that holds secrets, or empty
	Machines              []string // the host names of all nodes
	// These are paths on the host. BinaryPath is the lockstep binary. CopyDir receives the log directories that are not on a volume.
	// StartScript is where the patched kafka-server-start.sh is installed, if the broker needs one.
	BinaryPath, CopyDir, StartScript string
	// DoctorFlags tell lockstep doctor how to connect to the broker.
	DoctorFlags []string
}

// mountedBinary is where Migration.BinaryPath is mounted in the containers.
const mountedBinary = "/.lockstep"

// ComposeFileName returns the name of the Compose file in the folder that init writes for the first machine.
func (b *Broker) ComposeFileName() string {
	if len(b.ComposeFiles) > 0 {
		return OverrideFile
	}
	return StandaloneFile
}

// TakesArguments reports whether the new settings go on the broker's command line, which every user of the machine can read.
func (b *Broker) TakesArguments() bool { return b.invocation() != nil || b.needsPatchedScript() }

// kafkaMainCall is the end of the last line of kafka-server-start.sh.
const kafkaMainCall = `kafka.Kafka "$@"`

// needsPatchedScript reports whether the new settings must be passed through a patched copy of kafka-server-start.sh. This is needed
// if the container's start script is unknown, or would overwrite the variables that carry the settings.
func (b *Broker) needsPatchedScript() bool {
	if b.docker == nil || !strings.Contains(b.docker.startScriptText, kafkaMainCall) || b.invocation() != nil {
		return false
	}
	img := b.knownFamily()
	return img == nil || img.takesOverrides || setsListeners.MatchString(b.startLine())
}

// FirstMachineCompose returns the Compose file for the existing broker's machine, and the text of Migration.StartScript if one is needed.
func (b *Broker) FirstMachineCompose(m Migration) (file, startScript []byte, err error) {
	p := b.baseProject(m)
	if startScript, err = b.configureStart(p, m); err != nil {
		return nil, nil, err
	}

	header := fileHeader
	if len(b.ComposeFiles) > 0 {
		header += "# Without this file, Compose would give the broker its ports back, and clients would bypass the node.\n" +
			"# Run lockstep init update after each change to the project's files.\n"
	}
	file, err = encodeEscaped(header, p)
	return file, startScript, err
}

// baseProject returns the first machine's services, without the broker's command and settings.
func (b *Broker) baseProject(m Migration) *project {
	p := b.newProject(m.Node)
	s := &service{Environment: environment{migratedVariable: new("yes")}}
	p.Services[b.Service] = s

	if len(b.ComposeFiles) == 0 && b.docker != nil {
		b.defineService(p, s)
	}
	if !b.hasRestartPolicy {
		s.Restart = restartPolicy
	}
	b.linkServices(p, m)
	return p
}

// configureStart adds the broker's command, settings and mounts. It returns the text of Migration.StartScript if one is needed.
func (b *Broker) configureStart(p *project, m Migration) (startScript []byte, _ error) {
	s := p.Services[b.Service]
	words, args, err := b.applySettings(s, m)
	if err != nil {
		return nil, err
	}

	if b.needsPatchedScript() {
		startScript = []byte(strings.ReplaceAll(b.docker.startScriptText, kafkaMainCall, kafkaMainCall+" "+shell.Quote(args...)))
		s.Volumes = append(s.Volumes, Mount{Type: bind, Source: m.StartScript, Target: b.docker.startScript, ReadOnly: true})
	}
	m.mountStorage(p, s)
	s.mountFiles(m.Files)

	words = makeFormatRepeatable(words, m.ClusterID)
	if !b.HostNetwork {
		s.Command = words
	} else if !slices.Equal(words, slices.Concat(b.startCommand())) {
		s.Entrypoint = words[:1]
		s.Command = words[1:]
	}
	return startScript, nil
}

// defineService writes the full service definition. A container started with docker run has no Compose file to override.
func (b *Broker) defineService(p *project, s *service) {
	p.Name = b.Project.Name
	s.Options = b.docker.options
	s.HealthCheck = b.docker.healthCheck
	s.Image = b.Image
	s.Hostname = b.Hostname
	s.User = b.User
	s.WorkingDir = b.WorkingDir
	s.Entrypoint = b.Entrypoint
	s.Command = b.Command
	s.ExtraHosts = slices.Clone(b.docker.extraHosts)
	for name, value := range b.Env {
		s.Environment[name] = &value
	}
	s.NetworkMode = p.Services[NodeService].NetworkMode
	s.Volumes = slices.Clone(b.Mounts)
	for _, m := range b.Mounts {
		if m.Type == volume && m.Source != "" {
			p.Volumes[m.Source] = resource{External: true}
		}
	}
	for name := range b.Networks {
		p.Networks[name] = resource{External: name != defaultNetwork}
	}
}

// mountStorage mounts the copied log directories, and names anonymous volumes, which docker compose down would orphan.
func (m Migration) mountStorage(p *project, s *service) {
	for _, dir := range m.Storage.copiedDirs {
		s.Volumes = append(s.Volumes, Mount{Type: bind, Source: m.CopyDir + dir, Target: dir})
	}
	for i, kept := range m.Storage.keptMounts {
		if kept.anonymous && !slices.Contains(m.Storage.keptMounts[:i], kept) {
			name := "lockstep-records-" + strconv.Itoa(i+1)
			p.Volumes[name] = resource{Name: kept.Source, External: true}
			s.Volumes = append(s.Volumes, Mount{Type: volume, Source: name, Target: kept.Target})
		}
	}
}

// applySettings applies the new settings as flags, variables or --override, depending on the image. It returns the command line, and
// the --override arguments.
func (b *Broker) applySettings(s *service, m Migration) (words, args []string, err error) {
	img := b.family()
	invocation := b.invocation()
	newSettings := maps.Clone(m.NewSettings)
	for name, value := range img.migratedEnv {
		s.Environment[name] = &value
	}
	if img.flags != nil {
		return b.withFlags(invocation, m), nil, nil
	}
	if m.Storage.pinnedLogDirs != "" {
		newSettings[keyLogDirs] = m.Storage.pinnedLogDirs
	}
	if err := b.removeSettings(s, m, newSettings); err != nil {
		return nil, nil, err
	}
	words = slices.Concat(b.startCommand())
	if !b.TakesArguments() {
		return words, nil, b.setVariables(s, m, newSettings)
	}
	for _, key := range slices.Sorted(maps.Keys(newSettings)) {
		args = append(args, overrideFlag, key+"="+newSettings[key])
	}
	if invocation != nil {
		words = invocation.withAppendedArgs(args)
	}
	return words, args, nil
}

func (b *Broker) setVariables(s *service, m Migration, newSettings kafkaconf.Properties) error {
	img := b.family()
	if written, _ := b.userSettings(); img.kraftOnlyIfEmpty && len(written) == 0 { // Read has reported any error
		for key, value := range img.kraftDefaults {
			newSettings[key] = cmp.Or(newSettings[key], m.Settings[key], value)
		}
	}
	if img.takesOverrides {
		s.Environment["ALLOW_PLAINTEXT_LISTENER"] = new("yes") // TLS ends at the node
	}
	for key, value := range newSettings {
		variable, err := img.variableFor(key)
		if err != nil {
			return err
		}
		for _, name := range append(b.variablesFor(key), variable) {
			s.Environment.setProperty(name, value)
		}
	}
	return nil
}

// removeSettings removes the variables of m.RemovedSettings. If security.inter.broker.protocol cannot be removed, it tries to keep that
// setting by dropping the conflicting keys from newSettings. Any other setting that cannot be removed is an error.
func (b *Broker) removeSettings(s *service, m Migration, newSettings kafkaconf.Properties) error {
	inFile, _ := b.readSettings(b.family().baseFile) // Read has reported any error
	invocation := b.invocation()
	readsVariables := (invocation == nil || !invocation.isDirect) && !b.needsPatchedScript()
	for _, key := range m.RemovedSettings {
		variables := b.variablesFor(key)
		if readsVariables && variables != nil && inFile[key] == "" && !slices.ContainsFunc(variables, b.Project.setsVariable) {
			for _, variable := range variables {
				delete(s.Environment, variable)
				if len(b.ComposeFiles) > 0 {
					s.Environment[variable] = nil
				}
			}
			continue
		}
		listeners, _, _ := newSettings.Listeners() // init generated them, so they are valid
		protocol := strings.ToUpper(m.Settings[key])
		if l := kafkaconf.Find(listeners, protocol); key != "security.inter.broker.protocol" || l == nil || l.Protocol != protocol {
			return fmt.Errorf("the broker cannot keep %s behind a node, and a Compose override cannot remove it: delete it from .env, "+
				"from the command or from the broker's properties file", key)
		}
		delete(newSettings, "inter.broker.listener.name")
		delete(newSettings, "sasl.mechanism.inter.broker.protocol")
	}
	return nil
}

// withFlags returns the command line that starts a broker other than Kafka at its new address.
func (b *Broker) withFlags(invocation *invocation, m Migration) []string {
	f := b.family().flags
	at := m.Broker.Address
	listeners, _, _ := m.NewSettings.Listeners() // init generated them, so they are valid
	if len(listeners) > 0 {
		at = listeners[0].Advertised
	}
	_, args := extractFlag(invocation.fields(), f.listenFlag)
	_, args = extractFlag(args, f.advertiseFlag)
	listen := at.String()
	host := nodeHost
	if f.hostOnly {
		listen = at.Host
	}
	if b.HostNetwork {
		host = "127.0.0.1"
	}
	args = append(args, f.listenFlag+"="+listen, f.advertiseFlag+"="+at.String())
	for _, arg := range f.clientArgs {
		if strings.Contains(arg, "%") {
			arg = fmt.Sprintf(arg, host, m.Listeners[0].Port)
		}
		args = append(args, arg)
	}
	return invocation.withReplacedArgs(args)
}
