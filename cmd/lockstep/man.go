package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
	"github.com/spf13/pflag"
)

const (
	formatMan      = "man"
	formatMarkdown = "markdown"
)

// manCommand generates manual pages (make man) and docs/cli (make docs).
func manCommand() *cobra.Command {
	var dir, format string
	cmd := &cobra.Command{
		Use:    "man --dir DIR",
		Short:  "Write a manual page for each command",
		Args:   cobra.NoArgs,
		Hidden: true,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if dir == "" {
				return fmt.Errorf("--dir is not set: name the directory to write to")
			}
			if format != formatMan && format != formatMarkdown {
				return fmt.Errorf("--format %q: must be man or markdown", format)
			}
			if err := writeManual(cmd.Root(), dir, format); err != nil {
				return failed(fmt.Errorf("write the manual: %w", err))
			}
			return nil
		},
	}
	cmd.Flags().StringVar(&dir, "dir", "", "directory to write to")
	cmd.Flags().StringVar(&format, "format", formatMan, "man or markdown")
	return cmd
}

// writeManual writes one file for each command that is visible or plumbing. Its output is reproducible.
func writeManual(root *cobra.Command, dir, format string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	setPlumbingHidden(root, false)
	root.DisableAutoGenTag = true
	root.InitDefaultCompletionCmd()
	if format == formatMan {
		return doc.GenManTree(root, &doc.GenManHeader{Title: "LOCKSTEP", Section: "1", Source: "Lockstep"}, dir)
	}
	return writeMarkdown(root, dir)
}

const (
	seeAlsoHeading      = "### SEE ALSO\n"
	connectionFlagsLink = "The command also accepts the [connection flags](lockstep.md#options).\n\n"
)

// writeMarkdown writes the pages of a command and of its subcommands. Only the root's page lists the connection flags.
func writeMarkdown(cmd *cobra.Command, dir string) error {
	for _, sub := range cmd.Commands() {
		if !sub.IsAvailableCommand() {
			continue
		}
		if err := writeMarkdown(sub, dir); err != nil {
			return err
		}
	}

	connects := cmd.HasParent() && cmd.Flags().Lookup("admin-ca") != nil
	if connects {
		hideConnectionFlags(cmd)
	}

	var text strings.Builder
	if err := doc.GenMarkdown(cmd, &text); err != nil {
		return err
	}
	page := text.String()
	if connects {
		page = strings.Replace(page, seeAlsoHeading, connectionFlagsLink+seeAlsoHeading, 1)
	}

	name := strings.ReplaceAll(cmd.CommandPath(), " ", "_") + ".md"
	return os.WriteFile(filepath.Join(dir, name), []byte(page), 0o644)
}

// hideConnectionFlags hides the connection flags, except those to which the command gives a meaning of its own.
func hideConnectionFlags(cmd *cobra.Command) {
	var plain cobra.Command
	connectToAny(&plain, new([]string))
	plain.Flags().VisitAll(func(shared *pflag.Flag) {
		own := cmd.Flags().Lookup(shared.Name)
		if own != nil && own.Usage == shared.Usage {
			own.Hidden = true
		}
	})
}
