package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"lockstep/configs"
	"lockstep/internal/demo"
)

// configVariable names the configuration file of this machine's node.
const configVariable = "LOCKSTEP_CONFIG"

// installedConfig is where the packages and lockstep init put that file.
var installedConfig = "/etc/lockstep/lockstep.yaml"

// configFlag adds --config. A command that does more with the file calls it again, with its own usage.
func configFlag(cmd *cobra.Command, usage string) {
	if cmd.Flags().Lookup("config") == nil {
		cmd.Flags().String("config", "", "")
	}
	cmd.Flags().Lookup("config").Usage = usage
}

const ownFileUsage = "YAML file with the configuration of this machine's node; default: " + configVariable + ", or else /etc/lockstep/lockstep.yaml"

// configFile returns the file of this machine's node, "" if there is none. asked says that
// --config or the variable names it.
func configFile(cmd *cobra.Command) (file string, asked bool) {
	for _, file := range []string{textFlag(cmd, "config"), os.Getenv(configVariable)} {
		if file != "" {
			return file, true
		}
	}
	if _, err := os.Stat(installedConfig); errors.Is(err, fs.ErrNotExist) {
		return "", false
	}
	return installedConfig, false
}

// loadConfig returns a node's validated configuration.
func loadConfig(cmd *cobra.Command, sets []string) (configs.Config, error) {
	effective, err := loadEffective(cmd, sets)
	if err != nil {
		return configs.Config{}, err
	}
	return effective.Config, nil
}

// loadEffective falls back to this machine's file only if --config, --set and the environment give no valid configuration,
// because that file may be for another node.
func loadEffective(cmd *cobra.Command, sets []string) (configs.Effective, error) {
	effective, err := configs.LoadEffective(textFlag(cmd, "config"), sets, os.Environ())
	if file, _ := configFile(cmd); err != nil && file != effective.File {
		effective, err = configs.LoadEffective(file, sets, os.Environ())
		if err != nil {
			err = fmt.Errorf("%s, as --config names no other file: %w", file, err)
		}
	}

	if err != nil {
		return effective, fmt.Errorf("configuration: %w", err)
	}
	return effective, nil
}

// loadToServe is loadEffective for a node, which serves although the settings of its backup are invalid, and reports them.
func loadToServe(cmd *cobra.Command, sets []string) (configs.Effective, error) {
	given, err := configs.LoadEffective(textFlag(cmd, "config"), sets, os.Environ())
	if configs.IsOnlyBackup(err) {
		return given, nil
	}
	effective, err := loadEffective(cmd, sets)
	if configs.IsOnlyBackup(err) {
		return effective, nil
	}
	return effective, err
}

// loadToCheck is loadEffective for config and doctor. Where nothing is configured, as beside the demo, it says which file
// to name, and not that each required setting is missing.
func loadToCheck(cmd *cobra.Command, sets []string) (configs.Effective, error) {
	effective, err := loadEffective(cmd, sets)
	_, unreadable := configs.Read("", sets, os.Environ())
	if err == nil || unreadable != nil || effective.File != "" || slices.ContainsFunc(effective.Settings(), isChanged) {
		return effective, err
	}

	next := "name a node's file with --config; a demo has one for each node in its --data-dir"
	ofDemo := demo.ConfigFile(demo.DefaultDir, 1)
	if _, err := os.Stat(ofDemo); err == nil {
		next = fmt.Sprintf("for node 1 of the demo, run %s --config %s", cmd.CommandPath(), ofDemo)
	}
	return effective, fmt.Errorf("configuration: no file is given, and %s does not exist: %s", installedConfig, next)
}

func isChanged(s configs.Setting) bool {
	return s.Source != configs.FromDefault && s.Source != configs.Derived
}

// ownConfig returns the settings of this machine's node, unchecked. node.id is 0 if there is none.
func ownConfig(cmd *cobra.Command) (configs.Config, error) {
	file, asked := configFile(cmd)
	cfg, err := configs.Read(file, nil, os.Environ())
	switch {
	case err == nil:
		return cfg, nil
	case textFlag(cmd, "config") != "":
		return cfg, fmt.Errorf("--config: %w", err)
	case asked:
		return cfg, fmt.Errorf("%s: %w", configVariable, err)
	}
	// The default file was not requested, so an error in it must not stop the command.
	if cfg, err := configs.Read("", nil, os.Environ()); err == nil {
		return cfg, nil
	}
	return configs.Default(), nil
}

// redactError hides misplaced secrets in any command's error. Most commands open files that the configuration names.
func redactError(cmd *cobra.Command, err error) error {
	if err == nil {
		return nil
	}

	file, _ := configFile(cmd)
	sets, _ := cmd.Flags().GetStringArray("set") // not every command has it
	cfg, unread := configs.Read(file, sets, os.Environ())
	if unread != nil {
		cfg, _ = configs.Read("", sets, os.Environ())
	}
	return cfg.Redact(err)
}
