package main

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
)

// sources is the working tree as one call last read it. A step's fingerprint is a hash of the files that can affect its result.
// Every file counts for every step, unless a rule here shows that it cannot matter.
type sources struct {
	root   string
	files  []*sourceFile
	parsed map[string]*sourceFile // by name, so that a file is parsed again only when it has changed
	scopes map[string]scope       // by command
}

type sourceFile struct {
	name         string
	verbatim     digest        // of the mode and the bytes
	code         digest        // for Go, without comments and messages; for a page, of its outline; otherwise the same as verbatim
	messages     [][]string    // the parts of each message that code leaves out
	phrases      []string      // by which the file may search messages
	e2e          bool          // a test behind the build tag
	declarations []declaration // of such a test
}

// read looks at every file that git does not ignore.
func (s *sources) read() error {
	listed, err := exec.Command("git", "-C", s.root, "ls-files", "-z", "--cached", "--others", "--exclude-standard").Output()
	if err != nil {
		return fmt.Errorf("git ls-files: %w; run this in a git checkout", err)
	}
	if s.parsed == nil {
		s.parsed = map[string]*sourceFile{}
	}

	s.files = nil
	for _, name := range slices.Sorted(strings.FieldsFuncSeq(string(listed), func(r rune) bool { return r == 0 })) {
		mode, text, err := readEntry(filepath.Join(s.root, name))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		} else if err != nil {
			return err
		}
		verbatim := sha256.Sum256(append([]byte{byte(mode & 0o100)}, text...))
		if known := s.parsed[name]; known == nil || known.verbatim != verbatim {
			s.parsed[name] = parseFile(name, text, verbatim)
			s.scopes = nil // the Makefile may be what has changed
		}
		s.files = append(s.files, s.parsed[name])
	}
	return nil
}

// readEntry returns a file's bytes, or a link's target.
func readEntry(name string) (fs.FileMode, []byte, error) {
	info, err := os.Lstat(name)
	if err != nil {
		return 0, nil, err
	}
	if info.Mode()&fs.ModeSymlink != 0 {
		target, err := os.Readlink(name)
		return info.Mode(), []byte(target), err
	}
	text, err := os.ReadFile(name)
	return info.Mode(), text, err
}

func parseFile(name string, text []byte, verbatim digest) *sourceFile {
	f := &sourceFile{name: name, verbatim: verbatim, code: verbatim}
	switch {
	case isTestData(name) && !isScript(name, text):
	case strings.HasSuffix(name, ".go"):
		f.parseGo(text)
	case strings.HasSuffix(name, ".md"):
		outline := outlineOf(string(text))
		f.code = sha256.Sum256([]byte(outline))
		if pageOfCommands.MatchString(name) {
			f.phrases = phrasesOf([]string{outline})
		}
	case isScript(name, text):
		f.phrases = phrasesOf(textsOfScript(string(text)))
	}
	return f
}

func (f *sourceFile) parseGo(text []byte) {
	header, _, _ := strings.Cut(string(text), "\nfunc ")
	f.e2e = isTest(f.name) && e2eTag.MatchString(header)
	if isTest(f.name) && strings.HasPrefix(f.name, "e2e/") {
		f.declarations = declarationsOf(text)
	}

	whole := scanCode(text)
	f.code = whole.digest
	switch {
	case isTest(f.name), strings.HasPrefix(f.name, "e2e/"), strings.HasPrefix(f.name, "internal/testkit/"):
		f.phrases = phrasesOf(whole.literals)
	case strings.HasPrefix(f.name, "fsm/"): // its texts can become part of the replicated state
	default:
		rest, messages := cutMessages(text)
		f.code = scanCode(rest).digest
		for _, message := range messages {
			f.messages = append(f.messages, partsOf(message))
		}
		f.phrases = phrasesOf(searchedTexts(text))
	}
}

func isScript(name string, text []byte) bool {
	return bytes.HasPrefix(text, []byte("#!")) || slices.Contains([]string{".bash", ".sh", ".mk"}, path.Ext(name))
}

func isTest(name string) bool     { return strings.HasSuffix(name, "_test.go") }
func isTestData(name string) bool { return strings.Contains("/"+name, "/testdata/") }

// fingerprint changes whenever something changes that can affect a step's result.
func (s *sources) fingerprint(of step) (string, error) {
	scope, err := s.scopeOf(of)
	if err != nil {
		return "", err
	}

	sum := sha256.New()
	fmt.Fprintln(sum, runtime.Version(), of.command)
	quoted := quotes{}
	quoted.add(phrasesOf(textsOfScript(of.command)))
	for _, run := range scope.runs {
		for _, d := range reachable(s.declarationsIn(run.folder), run.selected) {
			sum.Write(d.digest[:])
			scope.noteLiterals(strings.Join(d.literals, " "))
			quoted.add(phrasesOf(d.literals))
		}
	}

	included := slices.DeleteFunc(slices.Clone(s.files), func(f *sourceFile) bool { return !scope.includes(f) })
	for _, f := range included {
		if scope.searchesWith(f) {
			quoted.add(f.phrases)
		}
	}
	for _, f := range included {
		if scope.verbatim || scope.readsProse(f.name) {
			fmt.Fprintf(sum, "%q %x\n", f.name, f.verbatim)
			continue
		}
		fmt.Fprintf(sum, "%q %x\n", f.name, f.code)
		for _, parts := range f.messages {
			fmt.Fprintf(sum, "%q\n", quoted.among(parts))
		}
	}
	return fmt.Sprintf("%.16x", sum.Sum(nil)), nil
}

func (s *sources) declarationsIn(folder string) (all []declaration) {
	for _, f := range s.files {
		if path.Dir(f.name) == folder {
			all = append(all, f.declarations...)
		}
	}
	return all
}

// scope says what a step reads besides the product and the code that the tests share.
type scope struct {
	verbatim  bool      // every byte of every file
	unitTests bool      // the tests without the build tag e2e
	e2eTests  bool      // all tests with that tag
	runs      []testRun // some tests with that tag
	manual    bool
	pageNames string // the literals of those tests that have a page's name
	onlyRaces bool   // another step runs the same tests after every change, without the race detector
	testData  bool
}

type testRun struct {
	folder   string
	selected *regexp.Regexp
}

func (s *scope) noteLiterals(text string) {
	s.manual = s.manual || strings.Contains(text, ".md") || strings.Contains(text, "docs")
	s.testData = s.testData || strings.Contains(text, "testdata")
	if strings.Contains(text, ".md") {
		s.pageNames += text
	}
}

// searchesWith reports whether the step may search the product's messages by the phrases of a file that it includes.
func (s *scope) searchesWith(f *sourceFile) bool {
	switch {
	case s.onlyRaces:
		return false
	case strings.HasPrefix(f.name, "internal/testkit/"):
		return s.unitTests
	case checkScript.MatchString(f.name):
		return len(s.runs) == 0
	}
	return true
}

// checkScript matches the scripts that are steps themselves. No test in e2e runs them.
var checkScript = regexp.MustCompile(`^deploy/(compose|kubernetes|.*check$|.*\.bash$)`)

func (s *scope) includes(f *sourceFile) bool {
	switch {
	case s.verbatim:
		return true
	case isPage(f.name) && !isTestData(f.name):
		return (s.unitTests || s.manual) && !s.onlyRaces && !unreadPage.MatchString(f.name)
	case f.e2e:
		return s.e2eTests
	case isTest(f.name), strings.HasPrefix(f.name, "internal/testkit/nightly/"), strings.HasPrefix(f.name, ".github/"):
		return s.unitTests
	case isTestData(f.name) && !strings.HasPrefix(f.name, "e2e/"):
		return s.unitTests || s.testData
	}
	return true
}

var (
	// The linter reads comments. So do the tests of the tree and of the mutants' patches.
	readsComments = regexp.MustCompile(`^make (lint|test)( |$)`)
	makeCall      = regexp.MustCompile(`\bmake((?: [a-z][a-z0-9-]*)+)(?:.*?( ONLY=(?:'[^']*'|\S+)))?`)
	goTest        = regexp.MustCompile(`(?m)\bgo test .*`)
	e2eRun        = regexp.MustCompile(`-tags e2e .*-run '([^'/]*)[^']*' \./(e2e[a-z/]*)(\s|$)`)
)

// scopeOf finds a step's tests in its command as make expands it, so that no list of them can become outdated.
func (s *sources) scopeOf(of step) (scope, error) {
	if readsComments.MatchString(of.command) {
		return scope{verbatim: true}, nil
	}
	if known, ok := s.scopes[of.command]; ok {
		return known, nil
	}

	commands := of.command
	if m := makeCall.FindStringSubmatch(of.command); m != nil {
		cmd := exec.Command("sh", "-c", "make --dry-run"+m[1]+m[2])
		cmd.Dir = s.root
		cmd.Env = slices.DeleteFunc(cmd.Environ(), narrowing.MatchString)
		expanded, err := cmd.CombinedOutput()
		if err != nil {
			return scope{}, fmt.Errorf("make --dry-run%s: %w: %s", m[1], err, expanded)
		}
		commands += "\n" + strings.ReplaceAll(string(expanded), "\\\n", " ")
	}

	found := scopeOfCommands(commands)
	found.onlyRaces = strings.HasPrefix(of.command, "make test-full")
	if s.scopes == nil {
		s.scopes = map[string]scope{}
	}
	s.scopes[of.command] = found
	return found, nil
}

func scopeOfCommands(commands string) scope {
	tests := goTest.FindAllString(commands, -1)
	s := scope{manual: len(tests) == 0} // scripts take commands from the manual, and packages contain it
	s.noteLiterals(commands)
	for _, line := range tests {
		if m := e2eRun.FindStringSubmatch(line); m != nil {
			if selected, err := regexp.Compile(m[1]); err == nil {
				s.runs = append(s.runs, testRun{m[2], selected})
				continue
			}
		}
		s.unitTests = true
		s.e2eTests = s.e2eTests || strings.Contains(line, "-tags e2e")
	}
	return s
}
