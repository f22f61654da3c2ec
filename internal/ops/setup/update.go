package setup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"lockstep/configs"
	"lockstep/internal/adopt/brokersettings"
	"lockstep/internal/ops/container"
	"lockstep/internal/ops/kafkaconf"
)

// UpdateOptions are the choices of lockstep init update.
type UpdateOptions struct {
	Config  string // the installed node's
	Service string // the broker's, if it has been renamed
	Program string // the path of the lockstep binary
	Engine  container.Engine
}

// Update writes the override of the moved project in the current directory again, and returns what it did.
func Update(ctx context.Context, o UpdateOptions) (string, error) {
	cfg, dir, err := loadInstalled(o.Config)
	if err != nil {
		return "", err
	}

	in, err := container.ReadInstalled(ctx, o.Engine, o.Config, o.Service)
	if err != nil {
		return "", err
	}
	m, err := in.LoadMigration(ctx, o.Engine, moveOf(cfg, dir))
	if err != nil {
		return "", err
	}
	if err := o.checkProgram(ctx, m); err != nil {
		return "", err
	}

	var secrets []byte
	if in.UsesProjectDefinition() && in.Broker.Kind() == "" {
		if err := checkProject(in.Broker, m, cfg); err != nil {
			return "", err
		}
		in.Notes = append(in.Notes, followSettings(in.Broker, m, cfg)...)
		secrets = fitLines(in.Broker, &m, filepath.Join(dir, secretsFile))
	}
	file, starter, err := in.Rewrite(ctx, m)
	if err != nil {
		return "", err
	}

	changes, err := changed(
		change{path: m.SecretsFile, data: secrets, mode: 0o640, uid: -1, gid: container.NodeGroup},
		change{path: m.StartScript, data: starter, mode: 0o755, uid: -1, gid: -1},
		change{path: in.Path, data: file, mode: 0o600, uid: -1, gid: -1})
	if err == nil {
		changes = append(changes, ignoreKeys(filepath.Join(filepath.Dir(in.Path), OperatorDir))...)
		err = apply(changes, 0o755)
	}
	if errors.Is(err, os.ErrPermission) {
		return "", fmt.Errorf("nothing is changed: %w; run this with sudo --preserve-env", err)
	}
	if err != nil {
		return "", fmt.Errorf("nothing is changed: %w", err)
	}
	return o.finish(ctx, in, file, changes)
}

// moveOf returns what a node's configuration says about its move.
func moveOf(cfg configs.Config, dir string) container.Migration {
	m := container.Migration{ClusterID: cfg.Cluster.ID, StartScript: filepath.Join(dir, starterFile),
		Config: filepath.Join(dir, configFile),
		Broker: &container.EmptyBroker{Address: looseEndpoint(cfg.Broker.BootstrapServer)},

		AdditionalPorts: []int{looseEndpoint(cfg.Raft.Listen).Port, looseEndpoint(cfg.Admin.Listen).Port}}
	for _, l := range cfg.Listeners {
		m.AdditionalPorts = append(m.AdditionalPorts, l.Port)
		m.Listeners = append(m.Listeners, container.Listener{Port: l.Port})
	}

	for _, peer := range cfg.Raft.Peers {
		if peer.ID == cfg.Node.ID {
			m.Alias = looseEndpoint(peer.Address).Host
		}
	}
	return m
}

// checkProgram refuses to write a file that the containers' program may not understand.
func (o UpdateOptions) checkProgram(ctx context.Context, m container.Migration) error {
	const next = "so nothing is changed: run sudo lockstep init install first, which upgrades this machine's node at its next start"

	if m.BinaryPath != "" {
		own, err := os.ReadFile(o.Program)
		if err != nil {
			return err
		}
		if relay, _ := os.ReadFile(m.BinaryPath); !bytes.Equal(relay, own) {
			return fmt.Errorf("the containers have a different lockstep binary than this one, %s", next)
		}
	}

	has, err := o.Engine.HasImage(ctx, m.Image)
	if err == nil && !has && m.Image == container.NodeImage {
		return fmt.Errorf("the engine does not have the image %s, %s", m.Image, next)
	}
	return err
}

// checkProject refuses a protection in the user's files that the node would not enforce. The node cannot see those that the
// override hides.
func checkProject(b *container.Broker, m container.Migration, node configs.Config) error {
	inEffect := maps.Clone(m.Settings)
	maps.Copy(inEffect, m.NewSettings)

	lost := brokersettings.CompareWithoutRecord(compared(m.Settings, inEffect, b.JavaProperties(), node), node)
	return lost.CheckWith(nil, func(names []string) string {
		return fmt.Sprintf("add %s to %s in %s", strings.Join(names, ", "), givenUpKey, m.Config)
	})
}

// followSettings brings up to date those of m.NewSettings that repeat a part of the user's settings. It returns notes on the rest.
func followSettings(b *container.Broker, m container.Migration, cfg configs.Config) (notes []string) {
	if m.Settings[keyAuthorizer] != "" && m.NewSettings["super.users"] == "" {
		notes = append(notes, "Your files add an authorizer, which only this broker gets. Before docker compose up, follow docs/operating/security.md#the-authorizer.")
	}

	authorizes := m.Settings[keyAuthorizer] != "" || m.NewSettings["super.users"] != ""
	declared := m.Settings["super.users"] != "" || !b.TakesArguments() // or else a file of the image may have them
	if user := cfg.Broker.SASL.Username; user != "" && authorizes && declared {
		m.NewSettings["super.users"] = withSuperUser(m.Settings["super.users"], user)
	}
	if own := m.Settings.List(kafkaconf.KeyProviders); own != nil && m.NewSettings[kafkaconf.KeyProviders] != "" {
		m.NewSettings[kafkaconf.KeyProviders] = strings.Join(append(own, secretsProvider), ",")
	}

	clients, controllers, err := m.Settings.Listeners()
	if err != nil || m.Settings[kafkaconf.KeyListeners] == "" {
		return notes // the image's script sets them
	}

	moved, old, _ := m.NewSettings.Listeners() // LoadMigration has checked them
	same := slices.EqualFunc(old, controllers, func(old, now kafkaconf.Listener) bool {
		host := old.Bound.Host
		binds := host == now.Bound.Host || old.Bound.Everywhere() || b.IsKnownAs(host) || kafkaconf.IsLoopback(host)
		return binds && old.Name == now.Name && old.Protocol == now.Protocol && old.Bound.Port == now.Bound.Port
	})
	if !same && controllers != nil {
		m.NewSettings.SetListeners(slices.Concat(moved, controllersOnLoopback(m.Settings, controllers)))
	}

	return append(notes, listenerNotes(clients, cfg)...)
}

// listenerNotes names the differences between the listeners in the user's files and the node's.
func listenerNotes(clients []kafkaconf.Listener, cfg configs.Config) (notes []string) {
	const see = " See docs/start/compose.md#update-a-migrated-project."
	for _, l := range clients {
		i := slices.IndexFunc(cfg.Listeners, func(own configs.Listener) bool { return own.Port == l.Bound.Port })
		if i < 0 {
			notes = append(notes, fmt.Sprintf("The listener %q at port %d is closed, because the nodes do not have it."+see, l.Name, l.Bound.Port))
		} else if own := cfg.Listeners[i]; own.Encrypted() != configs.Encrypted(l.Protocol) || own.Authenticated() != configs.Authenticated(l.Protocol) {
			notes = append(notes, fmt.Sprintf("Port %d does NOT get %s: the nodes keep its old security."+see, own.Port, l.Protocol))
		}
	}

	for _, own := range cfg.Listeners {
		if !slices.ContainsFunc(clients, func(l kafkaconf.Listener) bool { return own.Port == l.Bound.Port }) {
			notes = append(notes, fmt.Sprintf("Port %d stays open on the nodes, although your files have no such listener."+see, own.Port))
		}
	}
	return notes
}

// fitLines notes which of the broker's settings must go, and keeps secrets off its command line. It returns the content of their
// file, or nil.
func fitLines(b *container.Broker, m *container.Migration, file string) (secrets []byte) {
	for _, key := range slices.Sorted(maps.Keys(m.Settings)) {
		if conflicts(key, m.Settings, m.NewSettings) {
			m.RemovedSettings = append(m.RemovedSettings, key)
		}
	}

	if b.TakesArguments() && !slices.Contains(m.NewSettings.List(kafkaconf.KeyProviders), secretsProvider) {
		secrets = moveSecrets(m.NewSettings, m.Settings, file)
	}
	if secrets != nil {
		m.SecretsFile = file
		m.Files = append(m.Files, file)
	}
	return secrets
}

// changed returns the changes that have new content, and copies of the files that they replace.
func changed(wanted ...change) (all []change, _ error) {
	for _, c := range wanted {
		if c.data == nil {
			continue
		}
		if !exists(c.path) {
			all = append(all, c)
			continue
		}

		replace, err := c.replacing()
		if err != nil {
			return nil, err
		}
		all = append(all, replace...)
	}
	return all, nil
}

func (o UpdateOptions) finish(ctx context.Context, in *container.InstalledFile, file []byte, changes []change) (string, error) {
	said, err := in.Register(ctx)
	if err != nil {
		return "", err
	}

	// The copy is this user's, and its directory is root's. So it is written in place.
	if err := os.WriteFile(container.OverrideCopyPath(o.Config), file, 0o600); err != nil {
		in.Notes = append(in.Notes, fmt.Sprintf("The override has no current copy: %v. sudo lockstep init install makes one.", err))
	}

	w := new(page)
	for _, read := range in.Broker.ComposeFiles {
		w.line("read %s", shellWord(read))
	}
	for _, c := range changes {
		w.line("wrote %s", shellWord(c.path))
	}
	for line := range strings.Lines(said) {
		w.line("%s", strings.TrimSpace(line))
	}

	w.line("%s is up to date. Nothing is started or restarted yet.", shellWord(in.Path))
	w.notes(in.Notes)
	return w.String(), nil
}
