package main

import (
	"io"
	"strings"
	"testing"
)

// A mistyped subcommand is an error. Asking for help is none.
func TestUnknownSubcommand(t *testing.T) {
	for line, unknown := range map[string]bool{
		"members remvoe 3": true, "completion bsh": true, "demo kill": true, "membres": true,
		"members": false, "members --help": false, "members remvoe --help": false, "completion": false, "help members": false,
	} {
		root := rootCommand()
		root.SetOut(io.Discard)
		root.SetArgs(strings.Fields(line))
		if _, err := execute(root); (err != nil) != unknown || unknown && !strings.Contains(err.Error(), "unknown command") {
			t.Errorf("%s: %v", line, err)
		}
	}
}
