package main

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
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

// writeManual writes one file per visible command. Its output is reproducible.
func writeManual(root *cobra.Command, dir, format string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	root.DisableAutoGenTag = true
	root.InitDefaultCompletionCmd()
	if format == formatMan {
		return doc.GenManTree(root, &doc.GenManHeader{Title: "LOCKSTEP", Section: "1", Source: "Lockstep"}, dir)
	}
	return doc.GenMarkdownTree(root, dir)
}
