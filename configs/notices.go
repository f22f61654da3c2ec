package configs

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// Notice is a setting that works but is probably a mistake.
type Notice struct {
	Key  string // the setting or the variable
	What string
	Why  string
	Next string
}

// Notices returns the settings that are probably mistakes. environ is the same as for Load.
func (c Config) Notices(environ []string) []Notice {
	var all []Notice
	if path, err := filepath.Abs(c.DataDir); err == nil && c.DataDir != "" && !filepath.IsAbs(c.DataDir) {
		all = append(all, Notice{
			Key: "data_dir", What: fmt.Sprintf("%s is relative, and here it means %s", c.DataDir, path),
			Why:  "started in another directory, the node finds none of its state and is rejected by its cluster",
			Next: "set data_dir to " + path,
		})
	}
	if c.writtenDataDir != "" {
		all = append(all, Notice{
			Key: "data_dir", What: fmt.Sprintf("%s is relative, and next to the configuration file it means %s", c.writtenDataDir, c.DataDir),
			Why:  "if the file is moved, the node finds none of its state and is rejected by its cluster",
			Next: "set data_dir to " + c.DataDir,
		})
	}
	keys := knownKeys()
	for _, entry := range environ {
		name, _, _ := strings.Cut(entry, "=")
		if _, ours := keys.byEnv[name]; ours || !strings.HasPrefix(name, envPrefix) || notSettings.MatchString(name) {
			continue
		}
		if meant, near := keys.nearMiss(strings.TrimPrefix(name, envPrefix)); near {
			all = append(all, Notice{
				Key: name, What: "no setting has this name; " + envName(meant) + " has a similar one",
				Why: "the variable changes nothing", Next: "rename it if " + meant + " was meant",
			})
		}
	}
	return all
}

// anchorDataDir puts a relative data_dir beside the file that names it, so that it does not depend
// on where the node is started. A node that has its state below the working directory keeps it.
func (c *Config) anchorDataDir(file string) {
	if c.DataDir == "" || filepath.IsAbs(c.DataDir) || strings.HasPrefix(c.DataDir, "~") {
		return
	}
	if _, err := os.Stat(filepath.Join(c.DataDir, "identity.json")); err == nil {
		return
	}
	if beside, err := filepath.Abs(filepath.Join(filepath.Dir(file), c.DataDir)); err == nil {
		c.writtenDataDir = c.DataDir
		c.DataDir = beside
	}
}

// checkTilde refuses a data_dir that begins with ~, which only shells replace by the home
// directory. If a directory with that name exists, the node may have its state there, and
// checkTilde accepts it.
func checkTilde(dataDir string) error {
	if !strings.HasPrefix(dataDir, "~") {
		return nil
	}
	if _, err := os.Stat(dataDir); err == nil {
		return nil // Notices shows the whole path
	}
	next := "write the whole path"
	if home, err := os.UserHomeDir(); err == nil && (dataDir == "~" || strings.HasPrefix(dataDir, "~/")) {
		next += ", such as " + filepath.Join(home, dataDir[1:])
	}
	return fmt.Errorf("%w: data_dir = %q: only a shell takes ~ for the home directory; %s", ErrInvalid, dataDir, next)
}
