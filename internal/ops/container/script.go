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

	"lockstep/internal/sys/shell"
)

// These files are in the folder that lockstep init writes for the first machine.
const (
	MoveScript     = "move.sh"
	ExchangeScript = "exchange.sh"
	ExchangeFile   = "compose.exchange.yaml"
)

// oldContainerMark starts a comment in the Compose file, in which move.sh records the old container's id and start time.
const oldContainerMark = "# It replaces "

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
	file := shell.Quote(installed)
	switch {
	case len(b.ComposeFiles) == 0:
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
	if m.Storage.copiedDirs != nil {
		copies = m.CopyDir
	}

	var preparations [][]string
	if f := b.family().flags; f != nil {
		preparations = f.preparations
	}

	relayOptions, relayCommand := relayTrialArgs(m)
	return b.render(moveScript, m, placeholders{
		"source":          shell.Quote(b.ComposeFileName()),
		"env_line":        shell.Quote(b.EnvLine()),
		"config":          shell.Quote(m.Config),
		"image":           shell.Quote(m.Image),
		"secrets":         shell.Quote(m.SecretsFile),
		"copies":          shell.Quote(copies),
		"assumed_command": shell.Quote(strings.TrimRight(b.startLine(), "\n")),

		"start_is_assumed":     yesIf(b.docker == nil && b.Entrypoint == nil),
		"has_compose_file":     yesIf(len(b.ComposeFiles) > 0),
		"removes_itself":       yesIf(len(b.ComposeFiles) == 0 && b.docker.autoRemove),
		"needs_rollback_file":  yesIf(b.needsRollbackFile(m)),
		"on_host_network":      yesIf(b.HostNetwork),
		"image_is_in_registry": yesIf(InRegistry(m.Image)),

		"doctor_flags":  shell.Quote(m.DoctorFlags...),
		"relay_options": shell.Quote(relayOptions...),
		"relay_command": shell.Quote(relayCommand...),
		"node_trial":    shell.Quote(b.nodeTrialArgs(m)...),
		"unused_check":  shell.Quote(b.initTryArgs(nil, "--unused")...),

		"mounted_files":   forEachBody(append([]string{m.BinaryPath}, m.Files...), func(file string) string { return shell.Quote(file) }),
		"inner_dirs":      forEachBody(b.innerDirs(m), quoteContainerPath),
		"kept_mounts":     forEachBody(m.Storage.keptMounts, b.sourceAndTarget),
		"log_dirs":        forEachBody(b.formattedDirs(m), quoteContainerPath),
		"copied_dirs":     forEachBody(m.Storage.copiedDirs, quoteContainerPath),
		"copied_log_dirs": forEachBody(b.copiedFormattedDirs(m), quoteContainerPath),
		"preparations":    forEachBody(preparations, func(words []string) string { return shell.Quote(words...) }),
	})
}

// ExchangeScript returns the commands that replace the first broker with an empty one.
func (b *Broker) ExchangeScript(m Migration) []byte {
	return b.render(exchangeScript, m, placeholders{"image": shell.Quote(b.imageName(m.Broker.Image))})
}

// placeholders maps placeholders to shell code, so any text in a value must already be quoted.
type placeholders map[string]string

// render replaces a script's placeholders with its specific values, and with those that both scripts share. Values are not expanded again.
func (b *Broker) render(script string, m Migration, specific placeholders) []byte {
	flags := slices.Clone(b.Project.flags)
	for _, file := range b.Project.files {
		flags = append(flags, "--file", file)
	}

	pairs := []string{
		"@project@", shell.Quote(b.Project.Name),
		"@project_dir@", shell.Quote(b.Project.Dir),
		"@project_flags@", shell.Quote(flags...),
		"@service@", shell.Quote(b.Service),
		"@file@", shell.Quote(b.InstallPath()),
		"@override_copy@", shell.Quote(OverrideCopyPath(m.Config)),
	}
	for name, value := range specific {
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

// quoteContainerPath quotes a path for the script, and replaces oldHostname with the script's variable $host.
func quoteContainerPath(dir string) string {
	if shell.Quote(dir) == dir {
		return strings.ReplaceAll(dir, oldHostname, `"$host"`)
	}
	return strings.ReplaceAll(shell.Quote(dir), oldHostname, `'"$host"'`)
}

// innerDirs returns the directories between each log directory and the user's mount above it. If the image declares a volume at one of
// them, the records are not on the user's mount.
func (b *Broker) innerDirs(m Migration) (dirs []string) {
	if b.docker != nil { // Docker has reported all mounts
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
	return shell.Quote(path.Clean(kept.Source)) + " " + quoteContainerPath(path.Clean(kept.Target))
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
		if slices.ContainsFunc(m.Storage.copiedDirs, func(copied string) bool { return isWithin(dir, copied) }) {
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
		options = append(options, "--entrypoint", mountedBinary)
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
	options = []string{"--entrypoint", mountedBinary, "--volume", m.BinaryPath + ":" + mountedBinary + ":ro"}
	command = []string{"init", "try"}
	for _, file := range m.Files {
		options = append(options, "--volume", file+":"+file+":ro")
		command = append(command, "--read", file)
	}
	return options, command
}
