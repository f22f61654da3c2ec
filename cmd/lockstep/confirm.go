package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/term"
)

func yesFlag(cmd *cobra.Command, yes *bool) {
	cmd.Flags().BoolVarP(yes, "yes", "y", false, "do not ask")
}

// declined asks only if the input is a terminal, so a script needs no --yes.
func declined(ctx context.Context, cmd *cobra.Command, yes bool, question string) bool {
	file, isFile := cmd.InOrStdin().(*os.File)
	return !yes && isFile && term.IsTerminal(int(file.Fd())) && !confirmed(ctx, cmd, question)
}

// confirmed asks, whatever the input is. Only yes counts.
func confirmed(ctx context.Context, cmd *cobra.Command, question string) bool {
	fmt.Fprint(cmd.ErrOrStderr(), question, " [y/N] ")

	in := bufio.NewReader(cmd.InOrStdin())
	answer := make(chan string, 1)
	go func() { // ends with the program
		line, _ := in.ReadString('\n')
		answer <- strings.ToLower(strings.TrimSpace(line))
	}()

	select {
	case a := <-answer:
		return a == "y" || a == "yes"
	case <-ctx.Done():
		return false
	}
}
