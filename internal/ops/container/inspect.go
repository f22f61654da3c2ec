package container

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// The labels with which Compose marks its containers.
const (
	labelProject  = "com.docker.compose.project"
	labelService  = "com.docker.compose.service"
	labelFiles    = "com.docker.compose.project.config_files"
	labelDir      = "com.docker.compose.project.working_dir"
	labelEnvFiles = "com.docker.compose.project.environment_file"
	notOneOff     = "label=com.docker.compose.oneoff=False"
)

// inspectOutput holds the fields of docker inspect's output that this package uses.
type inspectOutput struct {
	ID     string `json:"Id"`
	Name   string
	State  struct{ Pid int }
	Config struct {
		Image, Hostname, User, WorkingDir string
		Env, Cmd, Entrypoint              []string
		Healthcheck                       *struct {
			Test                           []string
			Interval, Timeout, StartPeriod time.Duration
			Retries                        int
		}
		Labels map[string]string
	}
	HostConfig struct {
		NetworkMode  string
		PortBindings map[string][]struct {
			HostIP   string `json:"HostIp"`
			HostPort string
		}
		Tmpfs           map[string]string
		AutoRemove      bool
		ExtraHosts, DNS []string
		Memory          int64
		Ulimits         []struct {
			Name       string
			Soft, Hard int64
		}
		LogConfig struct {
			Type   string
			Config map[string]string
		}
	}
	Mounts []struct {
		Type, Name, Source, Destination string
		RW                              bool
	}
	NetworkSettings struct {
		Networks map[string]struct {
			Aliases    []string
			IPAddress  string
			IPAMConfig *struct{ IPv4Address, IPv6Address string }
		}
	}
}

// PID returns the host PID of the container's main process, or 0 if the container is not running.
func (b *Broker) PID() int {
	if b.docker == nil {
		return 0
	}
	return b.docker.pid
}

func readInspect(raw []byte) ([]*Broker, error) {
	if raw = bytes.TrimSpace(raw); bytes.HasPrefix(raw, []byte("{")) { // --format json prints an object, not an array
		raw = slices.Concat([]byte("["), raw, []byte("]"))
	}
	var containers []inspectOutput
	if err := json.Unmarshal(raw, &containers); err != nil {
		return nil, fmt.Errorf("parse the output of docker inspect: %w", err)
	}
	var all []*Broker
	for i := range containers {
		all = append(all, containers[i].broker())
	}
	return all, nil
}

func (c *inspectOutput) broker() *Broker {
	b := &Broker{Service: strings.TrimPrefix(c.Name, "/"), Image: c.Config.Image, Hostname: c.Config.Hostname, User: c.Config.User,
		Entrypoint: c.Config.Entrypoint, Command: c.Config.Cmd, Env: map[string]string{}, Networks: map[string]Network{},
		HostNetwork: c.HostConfig.NetworkMode == "host", WorkingDir: c.Config.WorkingDir,
		docker: &dockerInfo{id: c.ID, pid: c.State.Pid, Entrypoint: c.Config.Entrypoint, Command: c.Config.Cmd, hostname: c.Config.Hostname, labels: c.Config.Labels,
			autoRemove: c.HostConfig.AutoRemove, options: c.options(), healthCheck: c.healthCheck(), extraHosts: c.HostConfig.ExtraHosts}}
	for _, entry := range c.HostConfig.ExtraHosts {
		name, _, _ := strings.Cut(entry, ":")
		b.extraHostNames = append(b.extraHostNames, name)
	}
	if b.HostNetwork {
		b.Hostname = "" // the container has the machine's host name
	}
	b.Names = distinct(b.Service, b.Hostname)
	if files := c.Config.Labels[labelFiles]; files != "" {
		b.ComposeFiles = strings.Split(files, ",")
	}
	for _, entry := range c.Config.Env {
		if name, value, set := strings.Cut(entry, "="); set {
			b.Env[name] = value
		}
	}
	for _, m := range c.Mounts {
		if m.Type == volume {
			m.Source = m.Name
		}
		b.Mounts = append(b.Mounts, Mount{Type: m.Type, Source: m.Source, Target: m.Destination, ReadOnly: !m.RW})
	}
	for _, target := range slices.Sorted(maps.Keys(c.HostConfig.Tmpfs)) {
		b.Mounts = append(b.Mounts, Mount{Type: tmpfs, Target: target})
	}
	for _, port := range slices.Sorted(maps.Keys(c.HostConfig.PortBindings)) {
		number, protocol, _ := strings.Cut(port, "/")
		target, _ := strconv.Atoi(number) // an invalid port becomes 0, which matches no listener
		for _, at := range c.HostConfig.PortBindings[port] {
			b.Ports = append(b.Ports, Port{HostIP: at.HostIP, Published: at.HostPort, Target: target, Protocol: protocol})
		}
	}
	log := c.HostConfig.LogConfig
	b.OtherLogDriver = log.Type != "" && log.Type != "json-file"
	b.hasLogOptions = len(log.Config) > 0
	c.addNetworks(b)
	return b
}

// options returns the docker run options that are carried over to the Compose file, under Compose's names.
func (c *inspectOutput) options() map[string]any {
	all := map[string]any{}
	host := c.HostConfig
	limits := map[string]any{}
	for _, u := range host.Ulimits {
		all["ulimits"] = limits
		limits[u.Name] = map[string]int64{"soft": u.Soft, "hard": u.Hard}
	}
	if len(host.DNS) > 0 {
		all["dns"] = host.DNS
	}
	if host.Memory > 0 {
		all["mem_limit"] = strconv.FormatInt(host.Memory, 10)
	}
	if host.LogConfig.Type != "" {
		all["logging"] = map[string]any{"driver": host.LogConfig.Type, "options": host.LogConfig.Config}
	}
	return all
}

func (c *inspectOutput) healthCheck() map[string]any {
	h := c.Config.Healthcheck
	if h == nil || len(h.Test) == 0 {
		return nil
	}
	// For both Docker and Compose, zero means the default.
	return map[string]any{"test": h.Test, "interval": h.Interval.String(), "timeout": h.Timeout.String(), "start_period": h.StartPeriod.String(), "retries": h.Retries}
}

func (c *inspectOutput) addNetworks(b *Broker) {
	for _, name := range slices.Sorted(maps.Keys(c.NetworkSettings.Networks)) {
		n := c.NetworkSettings.Networks[name]
		if n.IPAddress != "" {
			b.docker.addresses = append(b.docker.addresses, n.IPAddress)
		}
		attachment := Network{Aliases: n.Aliases}
		if n.IPAMConfig != nil {
			attachment.IPv4 = n.IPAMConfig.IPv4Address
			attachment.IPv6 = n.IPAMConfig.IPv6Address
		}
		switch name {
		case "host", "none":
		case "bridge": // the default bridge has no DNS, and Compose cannot combine it with other networks
			b.Networks[defaultNetwork] = Network{}
		default:
			b.Networks[name] = attachment
		}
	}
}
