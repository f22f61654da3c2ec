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
)

// Rewrite returns the installed file for the project as it is now, and the text of Move.Starter if it needs one. It replaces only
// what follows from the user's files.
func (in *Installed) Rewrite(ctx context.Context, m Move) (file, starter []byte, err error) {
	b := in.Broker
	p := b.connected(m)
	if in.FollowsProject() {
		if starter, err = b.setStart(p, m); err != nil {
			return nil, nil, err
		}
		in.noteStorage(m)
		in.noteOwnMounts()
	}
	fresh, err := documentOf(p)
	if err != nil {
		return nil, nil, err
	}

	in.dropDependents()
	in.rewriteBroker(fresh.service(b.Service), m)
	in.rewriteNode(fresh.service(NodeService))
	in.first.at("services").rename(in.service, b.Service)

	if file, err = write("", in.first.root); err != nil {
		return nil, nil, err
	}
	file = append(file, in.replaces...)

	if in.exchange != nil {
		if err := in.rewriteExchange(fresh.service(b.Service)); err != nil {
			return nil, nil, err
		}
		if file, err = write(string(file)+"\n"+exchangeMark+"\n", in.exchange.root); err != nil {
			return nil, nil, err
		}
	}
	return file, starter, b.Project.accepts(ctx, in.Path, file)
}

// dropDependents removes what 1.0.0 has written for the services that depend on the broker.
func (in *Installed) dropDependents() {
	services := in.first.at("services")
	for _, name := range services.keys() {
		s := services.at(name)
		on := s.at("depends_on")
		if name == in.service || !on.has(NodeService) {
			continue
		}

		on.remove(NodeService)
		if len(on.Content) == 0 {
			s.remove("depends_on")
		}
		if len(s.Content) == 0 {
			services.remove(name)
		}
	}
}

func (in *Installed) rewriteNode(fresh mapping) {
	node := in.first.service(NodeService)
	mendNode(node, fresh)

	for _, name := range node.at("networks").keys() {
		old := node.at("networks").at(name)
		others := slices.DeleteFunc(old.keys(), func(key string) bool {
			return key == "aliases" || in.Broker.Project.rulesOut(name, old.at(key).Value)
		})
		fresh.at("networks").at(name).take(old, others...)
	}
	node.take(fresh, "depends_on", "profiles", "networks", "entrypoint")

	// Its other mounts are the user's to change.
	volumes := fresh.at("volumes")
	volumes.Content = slices.DeleteFunc(volumes.Content, func(item *yaml.Node) bool { return itemName(item) != relayProgram })
	node.extend(fresh, "volumes")
}

// mendNode gives a node's service what earlier releases did not write.
func mendNode(node, fresh mapping) {
	if versionedImage.MatchString(node.at("image").Value) {
		node.take(fresh, "image")
	}
	node.fill(fresh, "pull_policy")
	node.at("environment").fill(fresh.at("environment"), forwardVariable)
}

func currentName(image string) string {
	if versionedImage.MatchString(image) {
		return NodeImage
	}
	return image
}

func (in *Installed) rewriteBroker(fresh mapping, m Move) {
	s := in.first.service(in.service)
	if in.standsAlone() {
		s.fill(fresh, "depends_on")
		s.extend(fresh, "extra_hosts")
	} else {
		s.take(fresh, "depends_on", "restart", "network_mode", "networks", "ports", "extra_hosts")
	}
	if !in.Broker.HostNetwork {
		s.take(fresh, "entrypoint")
	}
	if !in.FollowsProject() {
		return
	}

	s.take(fresh, "entrypoint", "command")
	s.extend(fresh, "group_add")

	if target := in.starterTarget(m); target != "" && !in.Broker.needsStarter() {
		volumes := s.at("volumes")
		volumes.Content = slices.DeleteFunc(volumes.Content, func(item *yaml.Node) bool { return itemName(item) == target })
	}
	s.extend(fresh, "volumes")

	env := s.at("environment")
	settings := slices.DeleteFunc(env.keys(), func(name string) bool { return settingOf(name) == "" })
	env.take(fresh.at("environment"), append(settings, fresh.at("environment").keys()...)...)
}

func (in *Installed) rewriteExchange(fresh mapping) error {
	wanted, err := documentOf(map[string]any{"depends_on": replaced(in.Broker.onNode())})
	if err != nil {
		return err
	}

	s := in.exchange.service(in.service)
	s.take(wanted.mapping, "depends_on")
	if !in.Broker.HostNetwork {
		s.take(fresh, "entrypoint")
	}
	in.exchange.at("services").rename(in.service, in.Broker.Service)

	in.Notes = append(in.Notes, fmt.Sprintf("The broker has been exchanged, and is %s. Its image, command, variables and mounts are those in the second document of %s. Those in your own files have no effect.",
		Command(s.at("image").text()), Command(in.Path)))
	return nil
}

// noteStorage warns of a release whose broker writes where the move has kept nothing.
func (in *Installed) noteStorage(m Move) {
	b := *in.Broker
	b.Mounts = append(in.recordMounts(), b.Mounts...)

	settings := kafkaconf.Properties{}
	maps.Copy(settings, m.Settings)
	maps.Copy(settings, m.Lines)
	if call := b.call(); settings[keyLogDirs] == "" && (b.family() == nil || call != nil && call.own) {
		return // only the running broker knows
	}

	for _, dir := range b.logDirs(settings) {
		if on := b.mountOf(b.absolute(dir)); on == nil || on.Source == "" {
			in.Notes = append(in.Notes, fmt.Sprintf("The broker's log directory is now %s, which is on no named volume. A new container starts empty, and only other nodes can fill it. Mount its records there.", Command(dir)))
		}
	}
}

// noteOwnMounts asks for the records' mounts in the user's own files. Compose deletes a container before it starts anything of
// the override, so only such a mount protects what clients write while the override is forgotten.
func (in *Installed) noteOwnMounts() {
	if len(in.Broker.Files) == 0 {
		return
	}

	for _, kept := range in.recordMounts() {
		own := in.Broker.mountOf(kept.Target)
		if own != nil && own.Source == kept.Source {
			continue
		}

		in.Notes = append(in.Notes, fmt.Sprintf("Only the override mounts %s at %s. Mount it in your own file too. "+
			"Otherwise a broker without the override starts empty, and the next docker compose up deletes its new records.",
			Command(kept.Source), Command(kept.Target)))
	}
}

// accepts returns an error unless Compose reads the project with one more file.
func (p *Project) accepts(ctx context.Context, name string, text []byte) error {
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

// NodeFiles returns the Compose files with which the container of a node was made, none if it has no container.
func (e Engine) NodeFiles(ctx context.Context, config string) ([]string, error) {
	all, err := e.containers(ctx, "label="+labelService+"="+NodeService, notOneOff)
	for _, c := range all {
		if c.Env[configVariable] == config {
			return c.Files, nil
		}
	}
	return nil, err
}

// IsOfMove reports whether a Compose file puts a broker behind a node.
func IsOfMove(text []byte) bool { return movedLine.Match(text) }

// Relocate returns the Compose file of a machine other than the first, as it is to stand in dir.
func Relocate(ctx context.Context, file, dir string) ([]byte, error) {
	var models []*types.Project
	for _, in := range []string{filepath.Dir(file), dir} {
		p := &Project{files: []string{file}}
		if err := p.load(ctx, cli.WithWorkingDirectory(in), cli.WithEnvFiles(), cli.WithDotEnv); err != nil {
			return nil, err
		}
		models = append(models, p.model)
	}
	if models[0].Name != models[1].Name || !reflect.DeepEqual(models[0].Services, models[1].Services) {
		return nil, errors.New("it depends on other files of its folder")
	}

	raw, err := kafkaconf.ReadFile(file)
	if err != nil {
		return nil, err
	}
	d, err := parseDocument(raw)
	if err != nil {
		return nil, err
	}

	node := models[0].Services[NodeService]
	fresh, err := documentOf((&Broker{HostNetwork: node.NetworkMode == "host"}).newProject(Node{Image: currentName(node.Image)}))
	if err != nil {
		return nil, err
	}
	mendNode(d.service(NodeService), fresh.service(NodeService))
	return write("", d.root)
}
