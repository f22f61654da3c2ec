package container

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/types"
)

// composeFiles returns the files that docker compose reads in the directory of file, if it is among them.
// It loads an override by itself, and .env may list others.
func composeFiles(file string, options []cli.ProjectOptionsFn) []string {
	o, err := cli.NewProjectOptions(nil, slices.Concat(options, []cli.ProjectOptionsFn{cli.WithConfigFileEnv, cli.WithDefaultConfigPath})...)
	if err == nil && slices.Contains(o.ConfigPaths, file) {
		return o.ConfigPaths
	}
	return []string{file}
}

func readCompose(ctx context.Context, file string) ([]*Broker, error) {
	file, err := filepath.Abs(file)
	if err != nil {
		return nil, err
	}
	options := []cli.ProjectOptionsFn{cli.WithWorkingDirectory(filepath.Dir(file)), cli.WithOsEnv, cli.WithEnvFiles(), cli.WithDotEnv,
		cli.WithProfiles([]string{"*"})}
	o, err := cli.NewProjectOptions(composeFiles(file, options), options...)
	if err != nil {
		return nil, fmt.Errorf("read it as Compose does: %w", err)
	}
	project, err := o.LoadProject(ctx)
	if err != nil {
		return nil, fmt.Errorf("read it as Compose does: %w", err)
	}
	var all []*Broker
	for _, name := range slices.Sorted(maps.Keys(project.Services)) {
		b := fromService(project, project.Services[name])
		b.Files, b.passed = o.ConfigPaths, project.Environment
		all = append(all, b)
	}
	return all, nil
}

func fromService(project *types.Project, s types.ServiceConfig) *Broker {
	b := &Broker{Service: s.Name, Image: s.Image, Hostname: s.Hostname, User: s.User, Entrypoint: s.Entrypoint, Command: s.Command,
		Env: map[string]string{}, Networks: map[string]Network{}, HostNetwork: s.NetworkMode == "host",
		HealthCheck: s.HealthCheck != nil && !s.HealthCheck.Disable, Mounts: serviceMounts(project, s)}
	for name, value := range s.Environment {
		if value != nil {
			b.Env[name] = *value
		}
	}
	for _, p := range s.Ports {
		b.Ports = append(b.Ports, Port{HostIP: p.HostIP, Published: p.Published, Target: int(p.Target), Protocol: p.Protocol})
	}
	for name, n := range s.Networks {
		n = cmp.Or(n, new(types.ServiceNetworkConfig))
		b.Networks[name] = Network{Aliases: n.Aliases, IPv4: n.Ipv4Address, IPv6: n.Ipv6Address}
	}
	if s.NetworkMode == "bridge" {
		b.Networks[defaultNetwork] = Network{}
	}
	b.Names = distinct(s.Name, s.ContainerName, s.Hostname)
	return b
}

func serviceMounts(project *types.Project, s types.ServiceConfig) (all []Mount) {
	for _, v := range s.Volumes {
		all = append(all, Mount{Type: v.Type, Source: v.Source, Target: v.Target, ReadOnly: v.ReadOnly})
	}
	for _, t := range s.Tmpfs {
		target, _, _ := strings.Cut(t, ":")
		all = append(all, Mount{Type: tmpfs, Target: target})
	}
	file := func(source, target string) {
		if _, err := os.Stat(source); err == nil { // else its content is in the Compose file, or in a variable
			all = append(all, Mount{Type: bind, Source: source, Target: target, ReadOnly: true})
		}
	}
	for _, secret := range s.Secrets {
		target := cmp.Or(secret.Target, secret.Source)
		if !path.IsAbs(target) {
			target = path.Join("/run/secrets", target)
		}
		file(project.Secrets[secret.Source].File, target)
	}
	for _, config := range s.Configs {
		file(project.Configs[config.Source].File, path.Join("/", cmp.Or(config.Target, config.Source)))
	}
	return all
}

// distinct returns the names sorted, each once, without the empty one.
func distinct(names ...string) []string {
	return slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(names))), func(name string) bool { return name == "" })
}

// LoadsOverride reports whether docker compose would read an OverrideFile beside the broker's file by itself.
func (b *Broker) LoadsOverride() bool {
	return len(b.Files) == 1 && slices.Contains(cli.DefaultFileNames, filepath.Base(b.Files[0])) && b.passed["COMPOSE_FILE"] == ""
}
