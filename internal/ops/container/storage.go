package container

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"path"
	"regexp"
	"slices"
	"strings"

	"lockstep/internal/ops/kafkaconf"
)

// Storage locates a broker's data, which must survive the replacement of its container.
type Storage struct {
	dirs []string // the log directories
	// copiedDirs are not on a volume, so move.sh copies them out of the container. keptMounts hold the other directories.
	copiedDirs []string
	keptMounts []Mount
	// pinnedLogDirs is the log.dirs value to set if the default depends on the container's host name.
	pinnedLogDirs string
}

func (b *Broker) logDirs(settings kafkaconf.Properties) []string {
	fallback := expand(b.family().logDir, func(name string) string {
		if name != "HOSTNAME" {
			return cmp.Or(b.Env[name], settings[name])
		}
		if b.docker != nil {
			return b.docker.hostname
		}
		return cmp.Or(b.Hostname, oldHostname)
	})
	return kafkaconf.Split(cmp.Or(settings[keyLogDirs], settings["log.dir"], fallback), ",")
}

// Storage locates the broker's data, and returns notes for the operator. A directory on a volume of unknown name is copied too.
func (b *Broker) Storage(settings kafkaconf.Properties) (s Storage, notes []string, err error) {
	dirs := b.logDirs(settings)
	if strings.Contains(b.family().logDir, "HOSTNAME") {
		s.pinnedLogDirs = strings.Join(dirs, ",")
	}
	dirs = append(dirs, settings.List("metadata.log.dir")...)
	others, err := b.embeddedZooKeeperDirs(settings)
	if err != nil {
		return s, nil, err
	}
	for i, dir := range slices.Concat(dirs, others) {
		if !path.IsAbs(dir) && b.WorkingDir == "" {
			return s, nil, fmt.Errorf("the broker's log directory %q is relative, and its working directory is not known: "+
				"use an absolute path, or run init with access to Docker", dir)
		}
		dir = path.Clean(b.absPath(dir))
		if i < len(dirs) {
			s.dirs = append(s.dirs, dir)
		}
		if strings.Contains(dir, oldHostname) {
			dir = path.Dir(dir)
		}
		switch m := b.mountOf(dir); {
		case m != nil && m.Type == tmpfs:
			return s, nil, fmt.Errorf("the broker keeps its records in memory (%s is a tmpfs), so its restart for the migration would "+
				"lose them: make an empty cluster with --new, and copy the topics with MirrorMaker", m.Target)
		case b.docker != nil && b.docker.autoRemove && (m == nil || anonymousVolumeName.MatchString(m.Source)):
			return s, nil, fmt.Errorf("the container was started with --rm, so %s is deleted when it stops: docker pause it, "+
				"copy the data out with docker cp, and start a new container without --rm that mounts the copy", dir)
		case m != nil && m.Source != "":
			s.keptMounts = append(s.keptMounts, *m)
		case !slices.ContainsFunc(s.copiedDirs, func(above string) bool { return isWithin(dir, above) }):
			s.copiedDirs = append(slices.DeleteFunc(s.copiedDirs, func(other string) bool { return isWithin(other, dir) }), dir)
			notes = append(notes, fmt.Sprintf("The broker's %s is on no named volume, so the migration copies it out of the container. "+
				"Clients also wait for this copy, and the machine needs disk space for it.", dir))
			if len(b.ComposeFiles) > 0 {
				notes = append(notes, fmt.Sprintf("After the migration, lockstep init update names a mount for %s. "+
					"Add it to your own file, or records can be lost if the broker is ever started without the override.", dir))
			}
		}
	}
	return s, notes, nil
}

var anonymousVolumeName = regexp.MustCompile(`^[0-9a-f]{64}$`)

// metadataHosts returns the hosts of the broker's ZooKeeper or separate controller.
func metadataHosts(settings kafkaconf.Properties) (hosts []string) {
	if slices.Contains(settings.List(keyRoles), "controller") {
		return nil
	}
	for _, key := range []string{keyZooKeeper, "controller.quorum.voters", "controller.quorum.bootstrap.servers"} {
		for _, addr := range settings.List(key) {
			addr, _, _ = strings.Cut(addr[strings.Index(addr, "@")+1:], "/")
			host, _, err := net.SplitHostPort(addr)
			if err != nil {
				host = addr
			}
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// embeddedZooKeeperDirs returns the data directories of a ZooKeeper in the broker's container, which hold the topics' metadata.
func (b *Broker) embeddedZooKeeperDirs(settings kafkaconf.Properties) ([]string, error) {
	if b.docker != nil && b.docker.zooKeeperSettings["dataDir"] != "" {
		return distinct(b.docker.zooKeeperSettings["dataDir"], b.docker.zooKeeperSettings["dataLogDir"]), nil
	}
	inside := func(host string) bool { return !b.HostNetwork && (kafkaconf.IsLoopback(host) || b.IsKnownAs(host)) }
	if slices.ContainsFunc(metadataHosts(settings), inside) {
		return nil, errors.New("the broker's ZooKeeper or controller runs in the broker's container, " +
			"and its data directory is not known: run init while the broker runs, without --offline and with access to Docker; " +
			"move a controller to a separate service first")
	}
	return nil, nil
}

// sharedMounts returns the bind mounts that new brokers with the same image need too, such as plug-ins.
func (b *Broker) sharedMounts() []Mount {
	settings, _ := b.Settings() // Read has reported any error
	data := slices.Concat(b.logDirs(settings), settings.List("metadata.log.dir"), []string{b.family().writableDir})
	return slices.DeleteFunc(slices.Clone(b.Mounts), func(m Mount) bool {
		return m.Type != bind || strings.HasSuffix(m.Target, ".sock") || slices.ContainsFunc(data, func(dir string) bool { return isWithin(dir, m.Target) })
	})
}
