package setup

import (
	"bytes"
	"context"
	"debug/elf"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"lockstep/configs"
	"lockstep/internal/ops/container"
	"lockstep/internal/ops/kafkaconf"
	"lockstep/internal/sys/smallfile"
)

// readMachine reads the containersFile of a directory. It returns nil if there is none.
func readMachine(dir string) (m *machine, err error) {
	raw, err := smallfile.Read(filepath.Join(dir, containersFile))
	if errors.Is(err, fs.ErrNotExist) {
		return m, nil
	}
	if err == nil {
		err = json.Unmarshal(raw, &m)
	}
	if err != nil {
		return nil, fmt.Errorf("%s in %s: %w: copy it again from the node's folder", containersFile, dir, err)
	}
	return m, nil
}

// installedMachine is readMachine for the installed node. cfg was read from file, which may be empty.
func installedMachine(cfg configs.Config, file string) (*machine, error) {
	if dir := installedDir(cfg, file); dir != "" {
		return readMachine(dir)
	}
	return nil, nil
}

// prepareContainers plans the files that the containers mount, and builds the node's Docker image if needed.
func (in *installer) prepareContainers() error {
	m, err := readMachine(in.Folder)
	if m == nil || in.Certificates {
		return err
	}
	for _, name := range []string{containersFile, jaasFile, secretsFile, starterFile} {
		data, err := smallfile.Read(filepath.Join(in.Folder, name))
		if err == nil {
			err = in.place(name, data)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	for i, c := range in.changes {
		if c.path == filepath.Join(in.dir, starterFile) {
			in.changes[i].mode = 0o755
		}
	}
	if file := filepath.Join(in.Folder, container.StandaloneFile); exists(file) && !exists(filepath.Join(in.Folder, container.MoveScript)) {
		if err := in.placeCompose(file); err != nil {
			return err
		}
	}
	if in.Program == "" {
		return nil
	}
	return in.placeProgram(m)
}

// staticProgram reads the lockstep binary, which must be statically linked to run in any container.
func staticProgram(file string) ([]byte, error) {
	program, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	f, err := elf.NewFile(bytes.NewReader(program))
	if err != nil || slices.ContainsFunc(f.Progs, func(p *elf.Prog) bool { return p.Type == elf.PT_INTERP }) {
		return nil, errors.New("containers need a static lockstep binary for Linux, and this binary is not one: use the binary from make " +
			"build or from the package")
	}
	return program, nil
}

// ErrInContainer means that the broker is only reachable from the node's container.
var ErrInContainer = errors.New("the node runs in a container, and the broker is reachable only from that container: run docker " +
	"compose exec lockstep lockstep doctor in its project")

// FindContainer returns the address and TLS host name of a broker that is not behind its node yet. The address is empty unless
// the broker runs in a container on this machine. cfg was read from file, which may be empty.
func FindContainer(ctx context.Context, e container.Engine, cfg configs.Config, file, commandConfig string) (addr, name string, err error) {
	m, err := installedMachine(cfg, file)
	if m == nil || m.Broker == nil {
		return "", "", err
	}
	client := kafkaconf.Properties{}
	if commandConfig != "" {
		if client, err = kafkaconf.ReadClient(commandConfig); err != nil {
			return "", "", fmt.Errorf("--command-config: %w", err)
		}
	}
	c, err := e.Find(ctx, *m.Broker)
	switch {
	case err != nil:
		return "", "", fmt.Errorf("find the broker's container: %w; --broker names its address", err)
	case c == nil:
		return "", "", fmt.Errorf("the container of the broker %q does not run: start it; after the migration, run doctor in the "+
			"node's container", m.Broker.Service)
	case c.IsMigrated():
		return "", "", ErrInContainer
	}
	protocol := client.ClientProtocol()
	for _, l := range cfg.Listeners {
		if l.Authenticated() != configs.Authenticated(protocol) || l.Encrypted() != configs.Encrypted(protocol) {
			continue
		}
		if at := (&Broker{Container: c}).reached(ctx, kafkaconf.Listener{Bound: kafkaconf.Endpoint{Port: l.Port}}); at.Port != 0 {
			return at.String(), m.Hosts[l.Port], nil
		}
	}
	return "", "", fmt.Errorf("the broker's container has no listener with the protocol %s that this machine reaches: pass --command-config, or --broker with an address", protocol)
}

// MovesContainer reports whether init has found this machine's broker in a container.
func MovesContainer(cfg configs.Config, file string) bool {
	m, _ := installedMachine(cfg, file) // ContainerProcess reports the error
	return m != nil && m.Broker != nil
}

// ContainerProcess returns a process of the container whose broker is to be moved, or 0 if this machine's broker is in none.
func ContainerProcess(ctx context.Context, e container.Engine, cfg configs.Config, file string) (int, error) {
	m, err := installedMachine(cfg, file)
	if m == nil || m.Broker == nil {
		return 0, err
	}

	c, err := e.Find(ctx, *m.Broker)
	if err != nil {
		return 0, fmt.Errorf("find the broker's container: %w", err)
	}
	if c == nil || c.PID() == 0 {
		return 0, fmt.Errorf("the engine shows no running container of the broker %q", m.Broker.Service)
	}
	return c.PID(), nil
}
