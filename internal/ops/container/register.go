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

	"lockstep/internal/sys/shell"
	"lockstep/internal/sys/smallfile"
)

// explicitOverrideFile is the override's name in a project where Compose does not load an override automatically.
const explicitOverrideFile = "compose.lockstep.yaml"

// OverrideCopyPath returns the path of the override's copy on the first machine. A redeployment of the project may delete the original.
func OverrideCopyPath(config string) string { return path.Join(path.Dir(config), OverrideFile) }

// envLine returns the COMPOSE_FILE line for .env that lists the project's files and the override.
func (p *Project) envLine(override string) string {
	var names []string
	for _, file := range append(slices.Clone(p.files), override) {
		if name, err := filepath.Rel(p.Dir, file); err == nil {
			file = name
		}
		names = append(names, file)
	}

	value := strings.Join(names, separator(p.model.Environment))
	if shell.Quote(value) != value {
		value = `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`, "$", `\$`).Replace(value) + `"`
	}
	return consts.ComposeFilePath + "=" + value
}

// EnvLine returns the line that move.sh adds to the project's .env, or "".
func (b *Broker) EnvLine() string {
	if !b.Project.needsNoFlags || filepath.Base(b.InstallPath()) != explicitOverrideFile {
		return ""
	}
	return b.Project.envLine(b.InstallPath())
}

// userFiles returns the Compose files of a migrated project, without the override. The COMPOSE_FILE line that move.sh added to .env
// may be stale: it may list deleted files, and hide a newer COMPOSE_FILE line of the user's.
func userFiles(dir, override string) []string {
	listed, env := defaultFiles(dir, true)
	if !slices.Contains(listed, override) || os.Getenv(consts.ComposeFilePath) != "" {
		return slices.DeleteFunc(listed, func(file string) bool { return file == override })
	}

	text, _ := smallfile.Read(filepath.Join(dir, ".env")) // the file may not exist
	added := regexp.MustCompile(`(?m)^COMPOSE_FILE=.*` + regexp.QuoteMeta(filepath.Base(override)) + `.*$`)
	userEnv, _ := dotenv.UnmarshalBytesWithLookup(added.ReplaceAll(text, nil), env.Resolve) // defaultFiles has already parsed it
	files := listedFiles(dir, userEnv)

	if files == nil && isMissing(listed[0]) {
		if o, err := cli.NewProjectOptions(nil, cli.WithWorkingDirectory(dir), cli.WithDefaultConfigPath); err == nil {
			files = o.ConfigPaths
		}
	}

	for _, file := range listed {
		if !isMissing(file) && !slices.Contains(files, file) {
			files = append(files, file)
		}
	}
	return slices.DeleteFunc(files, func(file string) bool { return file == override })
}

func isMissing(file string) bool {
	_, err := os.Stat(file)
	return err != nil
}

var registerFunction = regexp.MustCompile(`(?ms)^register\(\) \{$.*?^\}$`)

// registerScript returns the commands of move.sh that make Compose read a file, and keep it out of git. envLine may be empty.
func registerScript(file, envLine string) string {
	return "file=" + shell.Quote(file) + "\nenv_line=" + shell.Quote(envLine) + "\n" + registerFunction.FindString(moveScript) + "\nregister\n"
}
