package container

import (
	_ "embed"
	"os"
	"path"
	"path/filepath"
	"slices"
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

// The scripts have each of their values as @name@.
var (
	//go:embed move.sh
	moveScript string
	//go:embed exchange.sh
	exchangeScript string
)

// Installed returns where move.sh installs the first machine's Compose file.
func (b *Broker) Installed() string {
	p := b.Project
	if p.loadsOverride() {
		// Newer Compose releases only load an override whose name matches the main file's.
		if name := strings.Replace(filepath.Base(p.files[0]), "compose.", "compose.override.", 1); slices.Contains(cli.DefaultOverrideFileNames, name) {
			return filepath.Join(p.Dir, name)
		}
	}
	return filepath.Join(p.Dir, namedFile)
}

// Keeping returns what the operator must do so that docker compose keeps loading the installed file, or "".
func (b *Broker) Keeping() string { return b.keeping(b.Installed()) }

func (b *Broker) keeping(installed string) string {
	file := Command(installed)
	switch {
	case len(b.Files) == 0:
		return "After the migration, manage the broker with docker compose --file " + file + ". Do not start the old container again."
	case !b.Project.plain:
		return "After the migration, add --file " + file + " to every docker compose command of this project. Without it clients " +
			"bypass the node."
	case os.Getenv(consts.ComposeFilePath) != "":
		return "After the migration, add " + file + " to COMPOSE_FILE of your shell. Without it clients bypass the node."
	}
	return ""
}

// MoveScript returns the commands that put the node in front of the broker.
func (b *Broker) MoveScript(m Move) []byte {
	var copies string
	if m.Records.copied != nil {
		copies = m.Copies
	}

	var preparations [][]string
	if f := b.image().flags; f != nil {
		preparations = f.before
	}

	relayOptions, relayCommand := relayTrial(m)
	return b.fill(moveScript, m, values{
		"source":      Command(b.File()),
		"entry":       Command(b.EnvLine()),
		"config":      Command(m.Config),
		"image":       Command(m.Image),
		"secrets":     Command(m.Secrets),
		"copies":      Command(copies),
		"usual_start": Command(strings.TrimRight(strings.Join(slices.Concat(b.start()), " "), "\n")),

		"start_is_assumed":     yesIf(b.running == nil && b.Entrypoint == nil),
		"has_compose_file":     yesIf(len(b.Files) > 0),
		"removes_itself":       yesIf(len(b.Files) == 0 && b.running.autoRemove),
		"needs_back_file":      yesIf(b.needsBack(m)),
		"on_host_network":      yesIf(b.HostNetwork),
		"image_is_in_registry": yesIf(InRegistry(m.Image)),

		"doctor_flags":  Command(m.DoctorFlags...),
		"relay_options": Command(relayOptions...),
		"relay_command": Command(relayCommand...),
		"node_trial":    Command(b.nodeTrial(m)...),
		"unused_check":  Command(b.inNode(nil, "--unused")...),

		"mounted_files":   list(append([]string{m.Relay}, m.Files...), func(file string) string { return Command(file) }),
		"inner_dirs":      list(b.innerDirs(m), containerPath),
		"kept_mounts":     list(m.Records.kept, b.sourceAndTarget),
		"log_dirs":        list(b.formattedDirs(m), containerPath),
		"copied_dirs":     list(m.Records.copied, containerPath),
		"copied_log_dirs": list(b.copiedFormattedDirs(m), containerPath),
		"preparations":    list(preparations, func(words []string) string { return Command(words...) }),
	})
}

// ExchangeScript returns the commands that replace the first broker by an empty one.
func (b *Broker) ExchangeScript(m Move) []byte {
	return b.fill(exchangeScript, m, values{"image": Command(b.imageName(m.Broker.Image))})
}

// values are shell code, so any text in them is quoted.
type values map[string]string

// fill puts its own values into a script, and those that both scripts have. It does not search a value for names again.
func (b *Broker) fill(script string, m Move, own values) []byte {
	flags := slices.Clone(b.Project.flags)
	for _, file := range b.Project.files {
		flags = append(flags, "--file", file)
	}

	pairs := []string{
		"@project@", Command(b.Project.Name),
		"@project_dir@", Command(b.Project.Dir),
		"@project_flags@", Command(flags...),
		"@service@", Command(b.Service),
		"@file@", Command(b.Installed()),
		"@kept_copy@", Command(KeptCopy(m.Config)),
	}
	for name, value := range own {
		pairs = append(pairs, "@"+name+"@", value)
	}
	return []byte(strings.NewReplacer(pairs...).Replace(script))
}

func yesIf(holds bool) string {
	if holds {
		return "yes"
	}
	return "''"
}

// list returns the body of a shell function that runs its arguments once for each item. A POSIX shell has no arrays.
func list[T any](items []T, words func(T) string) string {
	if len(items) == 0 {
		return ":"
	}

	calls := make([]string, len(items))
	for i, item := range items {
		calls[i] = `"$@" ` + words(item)
	}
	return strings.Join(calls, "; ")
}

// containerPath quotes a path that may have the old container's host name, which only the script knows.
func containerPath(dir string) string {
	if Command(dir) == dir {
		return strings.ReplaceAll(dir, oldHostname, `"$host"`)
	}
	return strings.ReplaceAll(Command(dir), oldHostname, `'"$host"'`)
}

// innerDirs returns where the image may declare a volume that hides a log directory from the user's mount.
func (b *Broker) innerDirs(m Move) (dirs []string) {
	if b.running != nil { // its mounts are known
		return nil
	}

	for _, dir := range m.Records.dirs {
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
func (b *Broker) formattedDirs(m Move) []string {
	if b.Kind() != "" {
		return nil
	}
	return m.Records.dirs
}

func (b *Broker) copiedFormattedDirs(m Move) (dirs []string) {
	for _, dir := range b.formattedDirs(m) {
		if slices.ContainsFunc(m.Records.copied, func(copied string) bool { return below(dir, copied) }) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}
