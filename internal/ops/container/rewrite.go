package container

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"reflect"
	"slices"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v3"

	"lockstep/internal/ops/kafkaconf"
	"lockstep/internal/sys/shell"
	"lockstep/internal/sys/smallfile"
)

// Rewrite regenerates the installed file for the current project. It also returns the text of Migration.StartScript if one is needed.
// It replaces only the keys that are derived from the user's files.
func (in *InstalledFile) Rewrite(ctx context.Context, m Migration) (file, startScript []byte, err error) {
	b := in.Broker
	p := b.baseProject(m)
	if in.UsesProjectDefinition() {
		if startScript, err = b.configureStart(p, m); err != nil {
			return nil, nil, err
		}
		in.warnOfUnmountedLogDirs(m)
		in.adviseUserMounts()
	}
	generated, err := documentOf(p)
	if err != nil {
		return nil, nil, err
	}

	in.dropNodeDependencies()
	in.rewriteBroker(generated.service(b.Service), m)
	in.rewriteNode(generated.service(NodeService))
	in.mainDoc.get("services").rename(in.service, b.Service)

	if file, err = formatYAML("", in.mainDoc.root); err != nil {
		return nil, nil, err
	}
	file = append(file, in.oldContainerLine...)

	if in.exchangeDoc != nil {
		if err := in.rewriteExchange(generated.service(b.Service)); err != nil {
			return nil, nil, err
		}
		if file, err = formatYAML(string(file)+"\n"+exchangeMark+"\n", in.exchangeDoc.root); err != nil {
			return nil, nil, err
		}
	}
	return file, startScript, b.Project.validateWith(ctx, in.Path, file)
}

// dropNodeDependencies removes the dependency on the node that release 1.0.0 added to the services that depend on the broker.
func (in *InstalledFile) dropNodeDependencies() {
	services := in.mainDoc.get("services")
	for _, name := range services.keys() {
		s := services.get(name)
		dependencies := s.get("depends_on")
		if name == in.service || !dependencies.has(NodeService) {
			continue
		}

		dependencies.remove(NodeService)
		if len(dependencies.Content) == 0 {
			s.remove("depends_on")
		}
		if len(s.Content) == 0 {
			services.remove(name)
		}
	}
}

func (in *InstalledFile) rewriteNode(generated mapping) {
	node := in.mainDoc.service(NodeService)
	upgradeNodeService(node, generated)

	for _, name := range node.get("networks").keys() {
		old := node.get("networks").get(name)
		others := slices.DeleteFunc(old.keys(), func(key string) bool {
			return key == "aliases" || in.Broker.Project.isUnusableAddress(name, old.get(key).Value)
		})
		generated.get("networks").get(name).copyKeys(old, others...)
	}
	node.copyKeys(generated, "depends_on", "profiles", "networks", "entrypoint")

	// Only the relay's mount is restored. The user may change the node's other mounts.
	volumes := generated.get("volumes")
	volumes.Content = slices.DeleteFunc(volumes.Content, func(item *yaml.Node) bool { return itemName(item) != mountedBinary })
	node.appendMissing(generated, "volumes")
}

// upgradeNodeService adds the keys that earlier releases did not write to a node's service, and replaces a versioned image name.
func upgradeNodeService(node, generated mapping) {
	if versionedImage.MatchString(node.get("image").Value) {
		node.copyKeys(generated, "image")
	}
	node.copyMissingKeys(generated, "pull_policy")
	node.get("environment").copyMissingKeys(generated.get("environment"), forwardVariable)
}

func currentImageName(image string) string {
	if versionedImage.MatchString(image) {
		return NodeImage
	}
	return image
}

func (in *InstalledFile) rewriteBroker(generated mapping, m Migration) {
	s := in.mainDoc.service(in.service)
	if in.isStandalone() {
		s.copyMissingKeys(generated, "depends_on")
		s.appendMissing(generated, "extra_hosts")
	} else {
		s.copyKeys(generated, "depends_on", "restart", "network_mode", "networks", "ports", "extra_hosts")
	}
	if !in.Broker.HostNetwork {
		s.copyKeys(generated, "entrypoint")
	}
	if !in.UsesProjectDefinition() {
		return
	}

	s.copyKeys(generated, "entrypoint", "command")
	s.appendMissing(generated, "group_add")

	if target := in.startScriptTarget(m); target != "" && !in.Broker.needsPatchedScript() {
		volumes := s.get("volumes")
		volumes.Content = slices.DeleteFunc(volumes.Content, func(item *yaml.Node) bool { return itemName(item) == target })
	}
	s.appendMissing(generated, "volumes")

	env := s.get("environment")
	settings := slices.DeleteFunc(env.keys(), func(name string) bool { return settingOf(name) == "" })
	env.copyKeys(generated.get("environment"), append(settings, generated.get("environment").keys()...)...)
}

func (in *InstalledFile) rewriteExchange(generated mapping) error {
	wanted, err := documentOf(map[string]any{"depends_on": overrideTag(in.Broker.dependencyOnNode())})
	if err != nil {
		return err
	}

	s := in.exchangeDoc.service(in.service)
	s.copyKeys(wanted.mapping, "depends_on")
	if !in.Broker.HostNetwork {
		s.copyKeys(generated, "entrypoint")
	}
	in.exchangeDoc.get("services").rename(in.service, in.Broker.Service)

	in.Notes = append(in.Notes, fmt.Sprintf("The broker has been exchanged, and is %s. Its image, command, variables and mounts are those in the second document of %s. Those in your own files have no effect.",
		shell.Quote(s.get("image").text()), shell.Quote(in.Path)))
	return nil
}

// warnOfUnmountedLogDirs warns if the user's files now put a log directory outside every named volume and bind mount.
func (in *InstalledFile) warnOfUnmountedLogDirs(m Migration) {
	b := *in.Broker
	b.Mounts = append(in.dataMounts(), b.Mounts...)

	settings := kafkaconf.Properties{}
	maps.Copy(settings, m.Settings)
	maps.Copy(settings, m.NewSettings)
	if invocation := b.invocation(); settings[keyLogDirs] == "" && (b.knownFamily() == nil || invocation != nil && invocation.isDirect) {
		return // the log directory is set inside the image
	}

	for _, dir := range b.logDirs(settings) {
		if mount := b.mountOf(b.absPath(dir)); mount == nil || mount.Source == "" {
			in.Notes = append(in.Notes, fmt.Sprintf("The broker's log directory is now %s, which is on no named volume. "+
				"A new container starts empty, and only other nodes can fill it. "+
				"Mount the volume with the broker's records at that path.", shell.Quote(dir)))
		}
	}
}

// adviseUserMounts advises the user to mount the records in their own Compose file too. If the broker ever runs without the override, only
// that mount keeps new records outside the container, which Compose deletes before Lockstep can save them.
func (in *InstalledFile) adviseUserMounts() {
	if len(in.Broker.ComposeFiles) == 0 {
		return
	}

	for _, kept := range in.dataMounts() {
		own := in.Broker.mountOf(kept.Target)
		if own != nil && own.Source == kept.Source {
			continue
		}

		in.Notes = append(in.Notes, fmt.Sprintf("Only the override mounts %s at %s. Mount it in your own file too. "+
			"Otherwise a broker without the override starts empty, and the next docker compose up deletes its new records.",
			shell.Quote(kept.Source), shell.Quote(kept.Target)))
	}
}

// validateWith checks that Compose can load the project together with one more file.
func (p *Project) validateWith(ctx context.Context, name string, text []byte) error {
	if p.model == nil {
		return nil
	}

	files := append(types.ToConfigFiles(p.files), types.ConfigFile{Filename: name, Content: text})
	details := types.ConfigDetails{WorkingDir: p.model.WorkingDir, ConfigFiles: files, Environment: p.model.Environment}
	model, err := loader.LoadWithContext(ctx, details, loader.WithProfiles([]string{"*"}), func(o *loader.Options) { o.SetProjectName(p.Name, true) })
	if err != nil {
		return fmt.Errorf("nothing is changed, because Compose would refuse the project: %w; correct what you have added to %s", err, name)
	}
	return checkPorts(model)
}

// NodeFiles returns the Compose files from which a node's container was created, or nil if the node has no container.
func (e Engine) NodeFiles(ctx context.Context, config string) ([]string, error) {
	all, err := e.containers(ctx, "label="+labelService+"="+NodeService, notOneOff)
	for _, c := range all {
		if c.Env[configVariable] == config {
			return c.ComposeFiles, nil
		}
	}
	return nil, err
}

// IsMigrationFile reports whether a Compose file puts a broker behind a node.
func IsMigrationFile(text []byte) bool { return migratedLine.Match(text) }

// Relocate returns the Compose file of a machine other than the first, updated for installation in dir.
func Relocate(ctx context.Context, file, dir string) ([]byte, error) {
	var models []*types.Project
	for _, workDir := range []string{filepath.Dir(file), dir} {
		p := &Project{files: []string{file}}
		if err := p.load(ctx, cli.WithWorkingDirectory(workDir), cli.WithEnvFiles(), withDotEnv); err != nil {
			return nil, err
		}
		models = append(models, p.model)
	}
	if models[0].Name != models[1].Name || !reflect.DeepEqual(models[0].Services, models[1].Services) {
		return nil, errors.New("it depends on other files in its folder")
	}

	raw, err := smallfile.Read(file)
	if err != nil {
		return nil, err
	}
	d, err := parseDocument(raw)
	if err != nil {
		return nil, err
	}

	node := models[0].Services[NodeService]
	generated, err := documentOf((&Broker{HostNetwork: node.NetworkMode == "host"}).newProject(Node{Image: currentImageName(node.Image)}))
	if err != nil {
		return nil, err
	}
	upgradeNodeService(d.service(NodeService), generated.service(NodeService))
	return formatYAML("", d.root)
}
