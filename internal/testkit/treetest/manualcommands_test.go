package treetest

import (
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	codeSpan   = regexp.MustCompile("`([^`\n]+)`")
	comment    = regexp.MustCompile(`(?m)(^|\s)#.*$`)
	quoted     = regexp.MustCompile(`'[^'\n]*'|"[^"\n]*"`)
	separator  = regexp.MustCompile(`[;&|\n]|\$\(`)
	wrapper    = regexp.MustCompile(`^(\s*(\$|sudo|do|then|[A-Z_0-9]+=\S*|kubectl exec \S+ --|docker( compose)? exec( -\w+)* \S+)\s)+`)
	plainWord  = regexp.MustCompile(`^[a-z][a-z-]*$`)
	listedFlag = regexp.MustCompile(`(?m)^ +(?:(-\w), )?(--[\w-]+)`)
	makeRule   = regexp.MustCompile(`(?m)^([a-z][\w -]*):(?:[^=]|$)`)
)

// commandsIn returns the words of each command that a page shows, in a shell block or in its text.
func commandsIn(text string) (commands [][]string) {
	var code []string
	for _, m := range codeBlock.FindAllStringSubmatch(text, -1) {
		if m[1] == "sh" || m[1] == "console" {
			code = append(code, strings.ReplaceAll(m[2], "\\\n", " "))
		}
	}
	for _, m := range codeSpan.FindAllStringSubmatch(codeBlock.ReplaceAllString(text, ""), -1) {
		code = append(code, m[1])
	}
	script := comment.ReplaceAllString(quoted.ReplaceAllString(strings.Join(code, "\n"), "TEXT"), "")
	for _, command := range separator.Split(script, -1) {
		if words := strings.Fields(wrapper.ReplaceAllString(command, "")); len(words) > 1 {
			commands = append(commands, words)
		}
	}
	return commands
}

// cli has the flags of each command, such as "lockstep members add".
type cli map[string][]string

// readCLI reads docs/cli, which a test of cmd/lockstep keeps equal to the program.
func readCLI(all map[string]string) cli {
	_, connectionFlags, _ := strings.Cut(all["docs/cli/lockstep.md"], "### Options")
	connectionFlags = strings.Replace(connectionFlags, "--version", "", 1)

	c := make(cli)
	for page, text := range all {
		if name, ok := strings.CutPrefix(page, "docs/cli/"); ok {
			name = strings.ReplaceAll(strings.TrimSuffix(name, ".md"), "_", " ")
			_, options, _ := strings.Cut(text, "### Options")
			if strings.Contains(options, "[connection flags]") {
				options += connectionFlags
			}
			for _, m := range listedFlag.FindAllStringSubmatch(options, -1) {
				c[name] = append(c[name], m[1], m[2])
			}
		}
	}
	return c
}

func (c cli) hasSubcommands(command string) bool {
	for name := range c {
		if strings.HasPrefix(name, command+" ") {
			return true
		}
	}
	return false
}

// check takes the words after the program's name.
func (c cli) check(words []string) error {
	command, mayBeValue := "lockstep", false
	var flags []string
	for _, word := range words {
		if word == "--" {
			break
		}
		flag, _, hasValue := strings.Cut(strings.Trim(word, "[]"), "=")
		isFlag := strings.HasPrefix(flag, "-")
		switch {
		case isFlag:
			flags = append(flags, flag)
		case c[command+" "+word] != nil:
			command += " " + word
		case !mayBeValue && plainWord.MatchString(word) && c.hasSubcommands(command):
			return fmt.Errorf("%s has no command %s", command, word)
		}
		mayBeValue = isFlag && !hasValue
	}
	for _, flag := range flags {
		if !slices.Contains(c[command], flag) {
			return fmt.Errorf("%s has no flag %s", command, flag)
		}
	}
	return nil
}

func TestManualCommandsExist(t *testing.T) {
	all := pages(t)
	c, checked := readCLI(all), 0
	for page, text := range all {
		for _, words := range commandsIn(text) {
			args := words
			if words[0] == "lockstep" || strings.HasSuffix(words[0], "bin/lockstep") {
				args = words[1:]
			} else if c["lockstep "+words[0]] == nil { // pages also write `members add`
				continue
			}
			checked++
			if err := c.check(args); err != nil {
				t.Errorf("%s has %q: %v", page, strings.Join(words, " "), err)
			}
		}
	}
	if checked < 200 {
		t.Errorf("only %d commands were found", checked)
	}
}

func TestManualMakeTargetsExist(t *testing.T) {
	makefile, err := fs.ReadFile(root, "Makefile")
	lab, labErr := fs.ReadFile(root, "e2e/lab.mk")
	if err != nil || labErr != nil {
		t.Fatal(err, labErr)
	}
	var targets []string
	for _, m := range makeRule.FindAllStringSubmatch(string(makefile)+string(lab), -1) {
		targets = append(targets, strings.Fields(m[1])...)
	}
	checked := 0
	for page, text := range pages(t) {
		for _, words := range commandsIn(text) {
			if words[0] != "make" {
				continue
			}
			for _, word := range words[1:] {
				if strings.Contains(word, "=") || strings.HasPrefix(word, "-") {
					continue
				}
				checked++
				if !slices.Contains(targets, word) {
					t.Errorf("%s has %q: the Makefile has no target %s", page, strings.Join(words, " "), word)
				}
			}
		}
	}
	if checked < 50 {
		t.Errorf("only %d targets were found", checked)
	}
}
