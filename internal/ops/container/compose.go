package container

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"lockstep/internal/sys/smallfile"
)

func readCompose(ctx context.Context, s Source) (*Broker, error) {
	file, err := filepath.Abs(s.File)
	if err != nil {
		return nil, err
	}
	var containers []*Broker
	var engineErr error
	if s.Engine != nil {
		containers, engineErr = s.Engine.containers(ctx, "label="+labelProject, notOneOff)
		containers = slices.DeleteFunc(containers, func(c *Broker) bool { return !slices.Contains(c.ComposeFiles, file) })
	}
	p, err := findProject(ctx, file, "", containers)
	if err != nil {
		return nil, err
	}
	var all []*Broker
	for _, name := range slices.Sorted(maps.Keys(p.model.Services)) {
		b := fromService(p.model, p.model.Services[name])
		b.ComposeFiles = p.files
		b.Project = p
		for _, c := range containers {
			if c.docker.labels[labelProject] == p.Name && c.docker.labels[labelService] == name {
				b.mergeDockerInfo(c)
				b.readProcesses(ctx, s.Engine)
			}
		}
		all = append(all, b)
	}
	p.EngineErr = engineErr
	b, err := chooseBroker(all, s.Service)
	if err != nil {
		return nil, err
	}
	if service := p.model.Services[b.Service]; service.GetScale() > 1 {
		return nil, fmt.Errorf("the service %q has several containers: Lockstep works only with single-node brokers", b.Service)
	}
	if _, taken := p.model.Services[NodeService]; taken && !b.IsMigrated() {
		return nil, fmt.Errorf("the project has a service %q, and the node needs that name: rename it", NodeService)
	}
	return b, nil
}

// mergeDockerInfo adds what only Docker knows about the container c: the image's variables and the anonymous volumes.
func (b *Broker) mergeDockerInfo(c *Broker) {
	b.docker = c.docker
	b.WorkingDir = c.WorkingDir
	b.OtherLogDriver = c.OtherLogDriver
	b.Names = distinct(append(b.Names, c.Service)...)
	for name, value := range c.Env {
		if _, set := b.Env[name]; !set {
			b.Env[name] = value
		}
	}
	for _, m := range c.Mounts {
		i := slices.IndexFunc(b.Mounts, func(own Mount) bool { return path.Clean(own.Target) == path.Clean(m.Target) })
		m.anonymous = true
		if m.Type == volume && i < 0 {
			b.Mounts = append(b.Mounts, m)
		} else if m.Type == volume && b.Mounts[i].Type == volume && b.Mounts[i].Source == "" {
			b.Mounts[i] = m
		}
	}
}

func fromService(project *types.Project, s types.ServiceConfig) *Broker {
	b := &Broker{Service: s.Name, Image: s.Image, Hostname: s.Hostname, User: s.User, Entrypoint: s.Entrypoint, Command: s.Command,
		Env: map[string]string{}, Networks: map[string]Network{}, HostNetwork: s.NetworkMode == "host", WorkingDir: s.WorkingDir,
		Mounts: serviceMounts(project, s), Ports: servicePorts(s), hasRestartPolicy: hasRestartPolicy(s), baseImage: baseImage(s.Build), inlineFiles: map[string]string{}}
	for name, value := range s.Environment {
		if value != nil {
			b.Env[name] = *value
		}
	}
	for name, n := range s.Networks {
		n = cmp.Or(n, new(types.ServiceNetworkConfig))
		b.Networks[name] = Network{Aliases: n.Aliases, IPv4: n.Ipv4Address, IPv6: n.Ipv6Address}
	}
	if s.NetworkMode == "bridge" {
		b.Networks[defaultNetwork] = Network{}
	}
	for _, config := range s.Configs {
		if text := project.Configs[config.Source].Content; text != "" {
			b.inlineFiles[path.Join("/", cmp.Or(config.Target, config.Source))] = text
		}
	}
	b.hasLogOptions = s.Logging != nil
	b.extraHostNames = slices.Collect(maps.Keys(s.ExtraHosts))
	b.Names = distinct(s.Name, s.ContainerName, s.Hostname)
	return b
}

func servicePorts(s types.ServiceConfig) (all []Port) {
	for _, p := range s.Ports {
		all = append(all, Port{HostIP: p.HostIP, Published: p.Published, Target: int(p.Target), Protocol: p.Protocol})
	}
	return all
}

func hasRestartPolicy(s types.ServiceConfig) bool {
	return s.Restart != "" && s.Restart != types.RestartPolicyNo || s.Deploy != nil && s.Deploy.RestartPolicy != nil
}

var fromLine = regexp.MustCompile(`(?im)^\s*FROM\s+(?:--\S+\s+)*(\S+)`)

// baseImage returns the base image of the last stage of a service's Dockerfile, or "" if it is not known.
func baseImage(build *types.BuildConfig) string {
	if build == nil {
		return ""
	}
	text := []byte(build.DockerfileInline)
	file := build.Dockerfile
	if len(text) == 0 {
		if !filepath.IsAbs(file) {
			file = filepath.Join(build.Context, file)
		}
		text, _ = smallfile.Read(file) // fails if the build context is a URL
	}
	if all := fromLine.FindAllSubmatch(text, -1); all != nil {
		return string(all[len(all)-1][1])
	}
	return ""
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
		if _, err := os.Stat(source); err == nil { // otherwise the content is in the Compose file or in a variable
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

// distinct sorts and deduplicates names, and drops the empty string.
func distinct(names ...string) []string {
	return slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(names))), func(name string) bool { return name == "" })
}
