package container

import (
	"fmt"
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

// script builds a shell script. Its line method shell-quotes every argument.
type script struct{ strings.Builder }

func (w *script) line(format string, words ...string) {
	quoted := make([]any, len(words))
	for i, word := range words {
		quoted[i] = strings.ReplaceAll(Command(word), oldHostname, `'"$host"'`)
		if Command(word) == word { // the word is not quoted
			quoted[i] = strings.ReplaceAll(word, oldHostname, `"$host"`)
		}
	}
	fmt.Fprintf(w, format+"\n", quoted...)
}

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
		return "From the move on, manage the broker with docker compose --file " + file + ". Do not start the old container again."
	case !b.Project.plain:
		return "From the move on, add --file " + file + " to every docker compose command of this project. Without it clients write past the node."
	case os.Getenv(consts.ComposeFilePath) != "":
		return "From the move on, add " + file + " to COMPOSE_FILE of your shell. Without it clients write past the node."
	}
	return ""
}

// begin writes the preamble shared by move.sh and exchange.sh.
func (b *Broker) begin(purpose string) *script {
	w, p := new(script), b.Project
	w.line("#!/bin/sh\n# " + purpose + "\n# Written by lockstep init. Run it as you run docker compose.")
	w.line("set -eu")
	// lockstep would print its help and succeed, and the script would go on to stop the broker.
	w.line(`for word in "$@"; do case $word in -h | --help) echo %s && exit ;; esac; done`, purpose)
	w.line("trap 'exit 1' HUP INT TERM")
	w.line(`fail() { printf '%%s\n' "${0##*/}: $*" >&2; exit 1; }`)
	w.line(`folder=$(cd -- "$(dirname -- "$0")" && pwd)`)
	w.line("cd %s", p.Dir)
	w.line("file=%s", b.Installed())
	w.line("service=%s", b.Service)
	args := slices.Concat([]string{"docker", "compose", "--project-name", p.Name}, p.flags)
	for _, file := range p.files {
		args = append(args, "--file", file)
	}
	fmt.Fprintf(w, "before() { %s \"$@\"; }\n", Command(args...))
	w.line(`compose() { before --file "$file" "$@"; }`)
	return w
}

// MoveScript returns the commands that put the node in front of the broker.
func (b *Broker) MoveScript(m Move) []byte {
	w := b.begin("Puts the node in front of the broker. Clients pause while the broker restarts. Its arguments go to lockstep doctor.")
	w.line(`inspect() { docker inspect --format "$1" "$old"; }`)
	w.line(`run() { inspect '` + runMark + `{{.Id}} {{.State.StartedAt}}'; }`)
	w.line(`root() { if [ "$(id -u)" = 0 ]; then "$@"; else sudo "$@"; fi; }`)
	// docker compose ps --all would list the containers of docker compose run too.
	w.line(`container() { docker ps --all --quiet --no-trunc --filter %s --filter `+notOneOff+` --filter "label=`+labelService+`=$1"; }`, "label="+labelProject+"="+b.Project.Name)
	w.line(`limit=${MOVE_TIMEOUT:-600}`)
	w.line(`case $limit in *[!0-9]* | 0?*) fail "MOVE_TIMEOUT must be a number of seconds" ;; esac`)
	b.keep(w, m)
	b.undo(w, m)
	w.line("\nif [ ! -e \"$file\" ]; then")
	b.checks(w, m)
	b.checkRecords(w, m)
	w.doctor(m)
	b.replace(w, m)
	w.line("else # a second run only starts the containers")
	b.startAgain(w, m)
	w.line("fi\n")
	w.line(`echo "The move now stays. If the node does not come to serve, see ` + wayBack + `"`)
	w.line(`compose exec -T ` + NodeService + ` lockstep status --wait 24h </dev/null ||`)
	w.line(`  fail "the node does not serve yet: read the logs of both containers, and docs/reference/containers.md"`)
	return []byte(w.String())
}

const wayBack = "docs/reference/containers.md#the-way-back"

const startBoth = `compose up --detach --no-deps --timeout 120 "$service" ` + NodeService

// keep writes the function that makes the move last.
func (b *Broker) keep(w *script, m Move) {
	w.line("\nkeep() {")
	if len(b.Files) == 0 && !b.running.autoRemove {
		w.line(`  if run >/dev/null 2>&1; then docker update --restart no "$old"; fi`)
	}
	w.register(b.EnvLine())
	w.line(`  root install -m 600 -o "$(id -u)" "$file" %s ||`, KeptCopy(m.Config))
	w.line(`    echo "warning: the override has no copy: sudo lockstep init install makes one"`)
	w.line("}")
}

// startAgain writes the commands of a second run. They replace no container that may have the only copy of records.
func (b *Broker) startAgain(w *script, m Move) {
	w.line(`grep -q '^ *` + movedMark + `:' "$file" || fail "$file exists, so nothing is changed: run lockstep init again"`)
	w.line(`old=$(sed -n 's/^` + runMark + `\([^ ]*\) .*/\1/p' "$file")`)
	if m.Records.copied != nil {
		w.line(`if last=$(run 2>/dev/null) && ! grep -Fqx -e "$last" "$file"; then`)
		w.line(`  fail "the old container has run since its records were copied: if the node has never run, move $file and" %s "away, and run this again"`, m.Copies)
		w.line("fi")
	}

	if len(b.Files) > 0 {
		w.line(`now=$(container "$service")`)
		w.line(`if [ -n "$now" ] && [ "$now" != "$old" ]; then`)
		w.line(`  docker inspect --format '{{.State.Status}} {{.Config.Env}}' "$now" | grep -q -e '^created ' -e ` + movedMark + `= ||`)
		w.line(`    fail "the broker has run without the override, so nothing is changed: run lockstep init update"`)
		w.line("fi")
	}
	w.line("keep")
	w.line(startBoth)
}

const (
	again = `so nothing is changed: run lockstep init again while the broker runs, without --offline"`
	// runMark starts a comment in the Compose file that records the old container's id and start time.
	runMark = "# It replaces "
)

// checks writes commands that verify, before anything stops, that the running container matches the generated files.
func (b *Broker) checks(w *script, m Move) {
	if len(b.Files) == 0 {
		w.line("old=%s", b.Service)
	} else {
		w.line("old=$(before ps --quiet %s)", b.Service)
		w.line(`[ -n "$old" ] || fail "the broker does not run in this project, ` + again)
	}
	w.line(`host=$(inspect '{{.Config.Hostname}}')`)
	w.line(`[ -e %s ] || fail "run lockstep init install first"`, m.Config)
	if InRegistry(m.Image) {
		w.line(`docker image inspect %[1]s >/dev/null 2>&1 || docker pull %[1]s`, m.Image)
	} else {
		w.line(`docker image inspect %s >/dev/null || fail "run lockstep init install first"`, m.Image)
	}
	if b.EnvLine() != "" {
		w.line(`[ ! -e .env ] || [ -w .env ] || fail "$PWD/.env must get a line, so nothing is changed: run this as a user who may write it"`)
	}
	if b.running == nil && b.Entrypoint == nil {
		w.line(`started=$(inspect '{{.Path}}{{range .Args}} {{.}}{{end}}')`)
		w.line(`[ "${started#/__cacert_entrypoint.sh }" = %s ] ||`, strings.TrimRight(strings.Join(slices.Concat(b.start()), " "), "\n"))
		w.line(`  fail "the image starts in another way than its family, ` + again)
	}
}

// checkRecords writes commands that verify the container's log directories and their mounts.
func (b *Broker) checkRecords(w *script, m Move) {
	for _, dir := range m.Records.dirs {
		// The image may declare a volume below the user's.
		for inner := dir; b.running == nil && b.mountOf(dir) != nil && inner != path.Clean(b.mountOf(dir).Target); inner = path.Dir(inner) {
			w.line(`if inspect '{{range .Mounts}}{{println .Destination}}{{end}}' | grep -Fqx -e %s; then`, inner)
			w.line(`  fail %s "is a volume that the file does not name, `+again+"\nfi", inner)
		}
		if b.Kind() == "" {
			w.line(`docker cp "$old":%s - >/dev/null ||`, dir+"/meta.properties")
			w.line(`  fail "the broker's records are not in" %s "of its container, `+again, dir)
		}
	}
	for _, kept := range m.Records.kept {
		if kept.Type == volume && !kept.anonymous && b.Project.model != nil {
			kept.Source = b.Project.model.Volumes[kept.Source].Name
		}
		w.line(`inspect '{{range .Mounts}}{{or .Name .Source}} {{println .Destination}}{{end}}' | grep -Fqx -e %s ||`, path.Clean(kept.Source)+" "+path.Clean(kept.Target))
		w.line(`  fail "the running container does not mount" %s "as its file does, and a new one would not have its records, so nothing is changed: make the file agree with docker inspect"`, kept.Source)
	}
}

// doctor writes commands that read the topics while clients are still served, so that the node reads only what is new.
func (w *script) doctor(m Move) {
	command := Command(append([]string{"lockstep", "doctor", "--config", m.Config}, m.DoctorFlags...)...)
	w.line("\n" + `if [ "${1-}" != --without-doctor ]; then`)
	fmt.Fprintf(w, "  (cd \"$OLDPWD\" && root %s \"$@\") ||\n", command)
	w.line(`    fail "lockstep doctor has failed, so nothing is changed: follow its advice, or run this with --without-doctor"`)
	w.line("fi")
}

// replace writes commands that try the new containers, and then put them in the place of the old one.
func (b *Broker) replace(w *script, m Move) {
	copies := m.Records.copied != nil
	if copies {
		w.line("\n# The records are on no volume. Only root can keep their owner.")
		w.line("copies=%s", m.Copies)
		w.line(`[ ! -e "$copies" ] || fail "$copies exists, so nothing is changed: move it away"`)
		w.line(`root rm -rf "$copies.part"`)
		w.line(`root mkdir -p -m 700 "$copies.part"`)
	}
	w.line(`trap 'rm -f "$file.new"' EXIT`)
	w.line(`(umask 077 && { sed "s/`+oldHostname+`/$host/g" "$folder"/%s && run; } >"$file.new")`, b.File())
	w.line(`before --file "$file.new" config --quiet`)
	b.try(w, m)
	if f := b.image().flags; f != nil {
		for _, words := range f.before {
			fmt.Fprintf(w, "docker exec \"$old\" %s\n", Command(words...))
		}
	}
	w.line("\nnode_started=")
	w.line("trap undo EXIT")
	w.line(`docker stop -t 120 "$old"`)
	if copies {
		b.copyOut(w, m)
	}
	w.line(`mv "$file.new" "$file"`)
	w.line("compose up --no-start --no-deps %s "+NodeService, b.Service)
	w.line("node_started=yes")
	w.line(startBoth)
	w.WriteString(awaitNode)
	w.line("trap - EXIT")
	w.line("keep")
}

// copyOut writes commands that copy out the log directories which would be deleted with the container.
func (b *Broker) copyOut(w *script, m Move) {
	const failed = `fail "the records were not copied"`
	for _, dir := range m.Records.copied {
		w.line(`root mkdir -p "$copies.part"%s`, dir)
		// The trailing /. makes cp follow a symlink.
		if len(b.Files) > 0 {
			w.line(`{ before cp %s - || rm -f "$file.new"; } |`, b.Service+":"+dir+"/.")
		} else {
			w.line(`{ docker cp "$old":%s - || rm -f "$file.new"; } |`, dir+"/.")
		}
		w.line(`  root tar -x --numeric-owner -p -C "$copies.part"%s`, dir)
	}
	w.line(`[ -e "$file.new" ] || ` + failed)
	for _, dir := range m.Records.dirs {
		if b.Kind() == "" && slices.ContainsFunc(m.Records.copied, func(copied string) bool { return below(dir, copied) }) {
			w.line(`root test -f "$copies.part"%s || `+failed, dir+"/meta.properties")
		}
	}
	w.line(`root mv "$copies.part" "$copies"`)
	w.line("sync")
}

// ExchangeScript returns the commands that replace the first broker by an empty one.
func (b *Broker) ExchangeScript(m Move) []byte {
	w := b.begin("Replaces the first broker by an empty Apache Kafka, while clients continue. Its arguments go to lockstep exchange begin.")
	w.line(`node() { compose exec -T ` + NodeService + ` lockstep "$@" </dev/null; }`)
	w.line(`grep -qs '^ *` + movedMark + `:' "$file" || fail "$file is not the override: run ` + MoveScript + ` first, or correct the files at the top of this script"`)
	w.line(`compose config "$service" >/dev/null || fail "if the broker's service is renamed, rename it in this script and in ` + ExchangeFile + ` too"`)
	w.line("\n# A second run only starts the new broker, and waits.")
	w.line(`if ! grep -Fqx -e %s "$file"; then`, exchangeMark)
	w.line(`  docker image inspect %[1]s >/dev/null 2>&1 || docker pull %[1]s`, b.imageName(m.Broker.Image))
	w.line(`  (umask 077 && cat "$file" "$folder"/%s >"$file.new")`, ExchangeFile)
	w.line(`  trap 'rm -f "$file.new"' EXIT`)
	w.line(`  before --file "$file.new" config --quiet`)
	w.line(`  node exchange begin "$@"`)
	w.line(`  compose stop --timeout 120 %s`, b.Service)
	w.line(`  compose rm --force %s # or the new container would inherit mounts; volumes stay`, b.Service)
	w.line(`  mv "$file.new" "$file"`)
	w.line("fi")
	w.line(`[ ! -w %[1]s ] || cat "$file" >%[1]s`, KeptCopy(m.Config))
	w.line("\n# The node restarts if it gets the new broker's volume. Wait until it responds.")
	w.line("compose up --detach --no-deps %s "+NodeService, b.Service)
	w.line("for _ in $(seq 300); do node members list >/dev/null 2>&1 && break; sleep 1; done")
	w.line("node exchange finish --wait 24h")
	return []byte(w.String())
}
