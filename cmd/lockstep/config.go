package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"unicode"

	"github.com/spf13/cobra"

	"lockstep/configs"
	"lockstep/internal/node"
	"lockstep/internal/ops/display"
	"lockstep/internal/ops/nodeunit"
)

// configReport is the result of lockstep config, and its JSON. The checks run in three steps, each only if the one before passed:
// the file is parsed, the values are validated, and the key files and data_dir are read. If parsing fails, there are no settings.
// Each value is a string, written as it would be after --set.
type configReport struct {
	File     string            `json:"file"`
	Valid    bool              `json:"valid"`
	Problems []string          `json:"problems,omitempty"`
	Warnings []string          `json:"warnings,omitempty"`
	Settings []configs.Setting `json:"settings"`
}

func configCommand() *cobra.Command {
	var sets []string
	var output string
	var changed bool

	cmd := &cobra.Command{
		Use:   "config",
		Short: "Print and check the configuration that serve would use",
		Long: `Print and check the configuration that lockstep serve would use with the same flags and
environment. Each setting is shown with its value and its source. Secrets are not shown.

The command checks the values, the key and certificate files, and that data_dir belongs to this
node. With sudo, it also checks that the node's systemd unit may use those files and the backup's
directory. The exit code is 1 if something is wrong. The command needs no broker, contacts no node
and writes nothing. To check the broker, the machine and the network too, use lockstep doctor.`,
		Example: `  sudo lockstep config --changed
  lockstep config --config new.yaml --set node.id=2 -o json`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			report, invalid := checkConfig(cmd, sets, changed)
			err := printResult(cmd.OutOrStdout(), output, report, printConfig)
			printWarnings(cmd, report.Warnings)
			return failed(cmp.Or(invalid, err))
		},
	}

	configFlag(cmd, ownFileUsage)
	cmd.Flags().StringArrayVar(&sets, "set", nil, "override a setting, as for lockstep serve (may be repeated)")
	cmd.Flags().BoolVar(&changed, "changed", false, "list only the settings from the file, the environment and --set")
	outputFlag(cmd, &output)
	return cmd
}

// checkConfig returns a report also with an error.
func checkConfig(cmd *cobra.Command, sets []string, onlyChanged bool) (configReport, error) {
	effective, err := loadToCheck(cmd, sets)
	report := configReport{File: effective.File, Settings: []configs.Setting{}}
	if err == nil {
		report.Warnings, err = node.Check(effective.Config)
		for _, denial := range nodeunit.CheckRights(context.Background(), effective) {
			err = errors.Join(err, errors.New(denial))
		}
	}

	report.Valid = err == nil
	if err != nil {
		report.Problems = strings.Split(err.Error(), "\n")
	}

	if file, _ := configFile(cmd); file != effective.File {
		report.Warnings = append(report.Warnings, file+" is not read, because the environment and --set are a complete configuration: "+
			"name it with --config")
	}
	for _, n := range effective.Config.Notices(os.Environ()) {
		report.Warnings = append(report.Warnings, fmt.Sprintf("%s: %s; %s; %s", n.Key, n.What, n.Why, n.Next))
	}

	for _, s := range effective.Settings() {
		if !onlyChanged || isChanged(s) {
			report.Settings = append(report.Settings, s)
		}
	}
	return report, err
}

// printConfig leaves the problems to main. The value is the last column, because a list may be long.
func printConfig(w io.Writer, report configReport) error {
	if len(report.Settings) == 0 {
		return nil
	}

	fmt.Fprintf(w, "file: %s\n\n", settingText(cmp.Or(report.File, "none")))
	table := display.NewTable(w, "KEY\tSOURCE\tVALUE")
	for _, s := range report.Settings {
		fmt.Fprintf(table, "%s\t%s\t%s\n", s.Key, settingOrigin(s.Origin), settingText(s.Value))
	}

	fmt.Fprintln(table)
	if report.Valid {
		fmt.Fprintln(table, "the configuration is valid")
	}
	return table.Flush()
}

func settingOrigin(o configs.Origin) string {
	switch o.Source {
	case configs.FromFile:
		return fmt.Sprintf("file, line %d", o.Line)
	case configs.FromEnvironment:
		return o.Variable
	case configs.FromFlag:
		return "--set"
	}
	return string(o.Source)
}

// settingText quotes a value that would break the table or control the terminal.
func settingText(value string) string {
	if strings.ContainsFunc(value, func(r rune) bool { return !unicode.IsPrint(r) || r == unicode.ReplacementChar }) {
		return strconv.Quote(value)
	}
	return display.Dash(value)
}
