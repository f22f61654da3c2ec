package container

import (
	_ "embed"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/consts"
)

// Files of the first machine's folder.
const (
	MoveScript     = "move.sh"
	ExchangeScript = "exchange.sh"
	ExchangeFile   = "compose.exchange.yaml"
)

// runMark starts a comment in the Compose file, in which move.sh records the old container's id and start time.
const runMark = "# It replaces "

// The scripts are templates with placeholders of the form @name@.
var (
	//go:embed move.sh
	moveScript string
	//go:embed exchange.sh
	exchangeScript string
)

// InstallPath returns where move.sh installs the first machine's Compose file.
func (b *Broker) InstallPath() string {
	p := b.Project
	if p.loadsOverride() {
		// Newer Compose releases only load an override whose name matches the main file's.
		if name := strings.Replace(filepath.Base(p.files[0]), "compose.", "compose.override.", 1); slices.Contains(cli.DefaultOverrideFileNames, name) {
			return filepath.Join(p.Dir, name)
		}
	}
	return filepath.Join(p.Dir, explicitOverrideFile)
}

// OverrideAdvice returns what the operator must do so that docker compose keeps loading the installed file, or "".
func (b *Broker) OverrideAdvice() string { return b.overrideAdvice(b.InstallPath()) }

func (b *Broker) overrideAdvice(installed string) string {
	file := Command(installed)
	switch {
	case len(b.Files) == 0:
		return "After the migration, manage the broker with docker compose --file " + file + ". Do not start the old container again."
	case !b.Project.needsNoFlags:
		return "After the migration, add --file " + file + " to every docker compose command of this project. " +
			"Without it clients bypass the node."
	case os.Getenv(consts.ComposeFilePath) != "":
		return "After the migration, add " + file + " to COMPOSE_FILE of your shell. Without it clients bypass the node."
	}
	return ""
}

// MoveScript returns the commands that put the node in front of the broker.
func (b *Broker) MoveScript(m Migration) []byte {
	var copies string
	if m.Storage.copied != nil {
		copies = m.CopyDir
	}

	var preparations [][]string
	if f := b.image().flags; f != nil {
		preparations = f.preparations
	}

	relayOptions, relayCommand := relayTrialArgs(m)
	return b.render(moveScript, m, values{
		"source":          Command(b.ComposeFileName()),
		"env_line":        Command(b.EnvLine()),
		"config":          Command(m.Config),
		"image":           Command(m.Image),
		"secrets":         Command(m.Secrets),
		"copies":          Command(copies),
		"assumed_command": Command(strings.TrimRight(b.startLine(), "\n")),

		"start_is_assumed":     yesIf(b.running == nil && b.Entrypoint == nil),
		"has_compose_file":     yesIf(len(b.Files) > 0),
		"removes_itself":       yesIf(len(b.Files) == 0 && b.running.autoRemove),
		"needs_rollback_file":  yesIf(b.needsRollbackFile(m)),
		"on_host_network":      yesIf(b.HostNetwork),
		"image_is_in_registry": yesIf(InRegistry(m.Image)),

		"doctor_flags":  Command(m.DoctorFlags...),
		"relay_options": Command(relayOptions...),
		"relay_command": Command(relayCommand...),
		"node_trial":    Command(b.nodeTrialArgs(m)...),
		"unused_check":  Command(b.initTryArgs(nil, "--unused")...),

		"mounted_files":   forEachBody(append([]string{m.Relay}, m.Files...), func(file string) string { return Command(file) }),
		"inner_dirs":      forEachBody(b.innerDirs(m), containerPath),
		"kept_mounts":     forEachBody(m.Storage.kept, b.sourceAndTarget),
		"log_dirs":        forEachBody(b.formattedDirs(m), containerPath),
		"copied_dirs":     forEachBody(m.Storage.copied, containerPath),
		"copied_log_dirs": forEachBody(b.copiedFormattedDirs(m), containerPath),
		"preparations":    forEachBody(preparations, func(words []string) string { return Command(words...) }),
	})
}

// ExchangeScript returns the commands that replace the first broker by an empty one.
func (b *Broker) ExchangeScript(m Migration) []byte {
	return b.render(exchangeScript, m, values{"image": Command(b.imageName(m.Broker.Image))})
}

// values maps placeholders to shell code, so any text in a value must already be quoted.
type values map[string]string

// render replaces a script's placeholders with own, and with the values that both scripts share. Values are not expanded again.
func (b *Broker) render(script string, m Migration, own values) []byte {
	flags := slices.Clone(b.Project.flags)
	for _, file := range b.Project.files {
		flags = append(flags, "--file", file)
	}

	pairs := []string{
		"@project@", Command(b.Project.Name),
		"@project_dir@", Command(b.Project.Dir),
		"@project_flags@", Command(flags...),
		"@service@", Command(b.Service),
		"@file@", Command(b.InstallPath()),
		"@override_copy@", Command(OverrideCopyPath(m.Config)),
	}
	for name, value := range own {
		pairs = append(pairs, "@"+name+"@", value)
	}
	return []byte(strings.NewReplacer(pairs...).Replace(script))
}

func yesIf(condition bool) string {
	if condition {
		return "yes"
	}
	return "''"
}

// forEachBody returns the body of a shell function that runs its arguments once for each item. A POSIX shell has no arrays.
func forEachBody[T any](items []T, words func(T) string) string {
	if len(items) == 0 {
		return ":"
	}

	calls := make([]string, len(items))
	for i, item := range items {
		calls[i] = `"$@" ` + words(item)
	}
	return strings.Join(calls, "; ")
}

// containerPath quotes a path for the script, and replaces oldHostname with the script's variable $host.
func containerPath(dir string) string {
	if Command(dir) == dir {
		return strings.ReplaceAll(dir, oldHostname, `"$host"`)
	}
	return strings.ReplaceAll(Command(dir), oldHostname, `'"$host"'`)
}

// innerDirs returns the directories between each log directory and the user's mount above it. If the image declares a volume at one of
// them, the records are not on the user's mount.
func (b *Broker) innerDirs(m Migration) (dirs []string) {
	if b.running != nil { // Docker has reported all mounts
		return nil
	}

	for _, dir := range m.Storage.dirs {
		for inner := dir; b.mountOf(dir) != nil && inner != path.Clean(b.mountOf(dir).Target); inner = path.Dir(inner) {
			dirs = append(dirs, inner)
		}
	}
	return dirs
}

// sourceAndTarget quotes a mount as docker inspect shows it.
func (b *Broker) sourceAndTarget(kept Mount) string {
	if kept.Type == volume && !kept.anonymous && b.Project.model != nil {
		kept.Source = b.Project.model.Volumes[kept.Source].Name
	}
	return Command(path.Clean(kept.Source)) + " " + containerPath(path.Clean(kept.Target))
}

// formattedDirs returns the log directories that have a meta.properties, which only Kafka writes.
func (b *Broker) formattedDirs(m Migration) []string {
	if b.Kind() != "" {
		return nil
	}
	return m.Storage.dirs
}

func (b *Broker) copiedFormattedDirs(m Migration) (dirs []string) {
	for _, dir := range b.formattedDirs(m) {
		if slices.ContainsFunc(m.Storage.copied, func(copied string) bool { return below(dir, copied) }) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// nodeTrialArgs returns the docker compose arguments that test the node's ports, DNS names and files while the broker still serves.
func (b *Broker) nodeTrialArgs(m Migration) []string {
	flags := []string{"--node"}
	for _, name := range m.Machines {
		if !b.HostNetwork && name != m.Alias {
			flags = append(flags, "--resolve", name)
		}
	}
	return b.initTryArgs(b.newPorts(m), flags...)
}

// initTryArgs returns the arguments of docker compose that run lockstep init try in a container of the node.
func (b *Broker) initTryArgs(options []string, flags ...string) []string {
	if !b.HostNetwork {
		options = append(options, "--entrypoint", relayProgram)
	}
	return slices.Concat([]string{"run", "--rm", "--no-deps", "-T"}, options, []string{NodeService, "init", "try"}, flags)
}

// newPorts returns --publish flags for the node's ports, except for those that the broker still occupies.
func (b *Broker) newPorts(m Migration) (flags []string) {
	if b.HostNetwork {
		return nil
	}

	ports, _ := b.splitPorts(m)
	for _, p := range ports {
		if number, err := strconv.Atoi(p.Published); err == nil && b.ServicePublishing(number) != b.Service {
			flags = append(flags, "--publish", strings.TrimPrefix(fmt.Sprintf("%s:%d:%d", p.HostIP, number, p.Target), ":"))
		}
	}
	return flags
}

// relayTrialArgs returns the docker run options and the command that test whether the broker's image can read its new files.
func relayTrialArgs(m Migration) (options, command []string) {
	options = []string{"--entrypoint", relayProgram, "--volume", m.Relay + ":" + relayProgram + ":ro"}
	command = []string{"init", "try"}
	for _, file := range m.Files {
		options = append(options, "--volume", file+":"+file+":ro")
		command = append(command, "--read", file)
	}
	return options, command
}
