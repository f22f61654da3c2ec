package main

import (
	"crypto/sha256"
	"fmt"
	"go/ast"
	"go/parser"
	"go/scanner"
	"go/token"
	"path"
	"regexp"
	"slices"
	"strings"
)

type digest = [sha256.Size]byte

// code is a piece of Go source without its comments and its layout.
type code struct {
	digest   digest
	names    []string // the identifiers that it uses
	literals []string // its string literals, which show what files it may read, and what output it may search for
}

// reportCall matches the functions by which a test reports. Their first argument names no input, and searches no output.
var reportCall = regexp.MustCompile(`^(Error|Fatal|Log|Skip)f?$`)

// scanCode keeps the comments that are directives, because they change what is built.
func scanCode(source []byte) code {
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile("", -1, len(source)), source, nil, scanner.ScanComments)

	var c code
	var tokens strings.Builder
	caller := "" // the name just before the token
	for {
		_, kind, text := s.Scan()
		switch {
		case kind == token.EOF:
			c.digest = sha256.Sum256([]byte(tokens.String()))
			return c
		case kind == token.COMMENT && !strings.HasPrefix(text, "//go:"):
			continue
		case kind == token.IDENT:
			c.names = append(c.names, text)
		case kind == token.STRING && !reportCall.MatchString(caller):
			c.literals = append(c.literals, unquote(text))
		}
		if kind != token.LPAREN {
			caller = text
		}
		tokens.WriteString(kind.String() + " " + text + "\x00")
	}
}

// declaration is a top-level declaration of a test file.
type declaration struct {
	code
	declares []string // a method goes by the name of its type, because an interface may call it
	test     string   // the name of the test that it is
	always   bool     // it runs whichever tests are selected
}

// declarationsOf splits a test file. A file that does not parse is one declaration, which affects every test of its package.
func declarationsOf(source []byte) []declaration {
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, "", source, parser.SkipObjectResolution)
	if err != nil {
		return []declaration{{code: scanCode(source), always: true}}
	}

	offset := files.File(file.Pos()).Offset
	header := scanCode(source[:offset(file.Name.End())])
	var all []declaration
	for _, node := range file.Decls {
		d := describe(node)
		d.code = scanCode(source[offset(node.Pos()):offset(node.End())])
		// The build constraint and the imports decide what a declaration means.
		d.digest = sha256.Sum256(fmt.Appendf(nil, "%x %x %q", d.digest, header.digest, importsUsed(file, d.names)))
		all = append(all, d)
	}
	return all
}

// importsUsed leaves out the imports that only other declarations use.
func importsUsed(file *ast.File, names []string) (paths []string) {
	for _, spec := range file.Imports {
		name := path.Base(strings.Trim(spec.Path.Value, `"`))
		if spec.Name != nil {
			name = spec.Name.Name
		}
		if slices.Contains(names, name) || !plainPackageName.MatchString(name) {
			paths = append(paths, name+" "+spec.Path.Value)
		}
	}
	return paths
}

// plainPackageName does not match the last element of a path that may differ from the package's name, such as v2 or go-hclog.
var plainPackageName = regexp.MustCompile(`^[a-z]{2}[a-z0-9]*$`)

func describe(node ast.Decl) (d declaration) {
	if f, ok := node.(*ast.FuncDecl); ok {
		return describeFunction(f)
	}
	ast.Inspect(node, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.ImportSpec:
			d.always = d.always || n.Name != nil && n.Name.Name == "_"
		case *ast.TypeSpec:
			d.declares = append(d.declares, n.Name.Name)
		case *ast.ValueSpec:
			for _, name := range n.Names {
				d.declares = append(d.declares, name.Name)
			}
		case *ast.CallExpr: // a variable's initializer
			d.always = true
		case *ast.FuncLit:
			return false
		}
		return true
	})
	return d
}

func describeFunction(f *ast.FuncDecl) declaration {
	name := f.Name.Name
	switch {
	case f.Recv != nil:
		var receiver []string
		ast.Inspect(f.Recv.List[0].Type, func(n ast.Node) bool {
			if id, ok := n.(*ast.Ident); ok {
				receiver = append(receiver, id.Name)
			}
			return true
		})
		return declaration{declares: receiver}
	case name == "init", name == "TestMain":
		return declaration{always: true}
	case strings.HasPrefix(name, "Test"):
		return declaration{declares: []string{name}, test: name}
	}
	return declaration{declares: []string{name}}
}

// reachable returns the declarations of a package's test files that the selected tests may use. It goes by names alone, so it
// may return too many, but never too few.
func reachable(all []declaration, selected *regexp.Regexp) []declaration {
	byName := map[string][]int{}
	var queue []int
	for i, d := range all {
		for _, name := range d.declares {
			byName[name] = append(byName[name], i)
		}
		if d.always || d.test != "" && selected.MatchString(d.test) {
			queue = append(queue, i)
		}
	}

	reached := make([]bool, len(all))
	for ; len(queue) > 0; queue = queue[1:] {
		reached[queue[0]] = true
		for _, name := range all[queue[0]].names {
			queue = append(queue, byName[name]...)
			delete(byName, name)
		}
	}

	var used []declaration
	for i, d := range all {
		if reached[i] {
			used = append(used, d)
		}
	}
	return used
}
