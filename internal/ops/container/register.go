package container

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/consts"
	"github.com/compose-spec/compose-go/v2/dotenv"
)

// namedFile is the override's name where Compose does not find one by itself.
const namedFile = "compose.lockstep.yaml"

// KeptCopy returns where the first machine keeps a copy of its Compose file, which a new release of the project may delete.
func KeptCopy(config string) string { return path.Join(path.Dir(config), OverrideFile) }

// envLine returns the line of .env with which docker compose reads one more file.
func (p *Project) envLine(override string) string {
	var names []string
	for _, file := range append(slices.Clone(p.files), override) {
		if name, err := filepath.Rel(p.Dir, file); err == nil {
			file = name
		}
		names = append(names, file)
	}

	value := strings.Join(names, separator(p.model.Environment))
	if Command(value) != value {
		value = `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, "$", `\$`).Replace(value) + `"`
	}
	return consts.ComposeFilePath + "=" + value
}

// EnvLine returns the line that move.sh adds to the project's .env, or "".
func (b *Broker) EnvLine() string {
	if !b.Project.plain || filepath.Base(b.Installed()) != namedFile {
		return ""
	}
	return b.Project.envLine(b.Installed())
}

// filesBeside returns the user's files in a moved project. The line that move.sh has added to .env may name files that are gone,
// and hide a newer line of the project's own.
func filesBeside(dir, override string) []string {
	listed, env := plainFiles(dir, true)
	if !slices.Contains(listed, override) || os.Getenv(consts.ComposeFilePath) != "" {
		return slices.DeleteFunc(listed, func(file string) bool { return file == override })
	}

	text, _ := os.ReadFile(filepath.Join(dir, ".env")) // there may be none
	added := regexp.MustCompile(`(?m)^COMPOSE_FILE=.*` + regexp.QuoteMeta(filepath.Base(override)) + `.*$`)
	own, _ := dotenv.UnmarshalBytesWithLookup(added.ReplaceAll(text, nil), env.Resolve) // plainFiles has read it
	files := listedFiles(dir, own)

	if files == nil && missing(listed[0]) {
		if o, err := cli.NewProjectOptions(nil, cli.WithWorkingDirectory(dir), cli.WithDefaultConfigPath); err == nil {
			files = o.ConfigPaths
		}
	}

	for _, file := range listed {
		if !missing(file) && !slices.Contains(files, file) {
			files = append(files, file)
		}
	}
	return slices.DeleteFunc(files, func(file string) bool { return file == override })
}

func missing(file string) bool {
	_, err := os.Stat(file)
	return err != nil
}

var registerFunction = regexp.MustCompile(`(?ms)^register\(\) \{$.*?^\}$`)

// registerScript returns the commands of move.sh that make Compose read a file, and keep it out of git. envLine may be empty.
func registerScript(file, envLine string) string {
	return "file=" + Command(file) + "\nentry=" + Command(envLine) + "\n" + registerFunction.FindString(moveScript) + "\nregister\n"
}
