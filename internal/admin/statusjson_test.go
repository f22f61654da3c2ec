package admin

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"lockstep/internal/cluster/status"
	"lockstep/internal/testkit/manualpage"
)

const statusJSONPage = referenceDir + "status-json.md"

// The page has the fields of status.Cluster that promisedFile lists, and is written from their comments. Only the first paragraph of
// a comment is used, so notes for developers go into a second one.
func TestStatusJSONPage(t *testing.T) {
	t.Parallel()
	w := statusJSONWriter{t: t, promised: listedInterface(t, promisedFile), packages: make(map[string]map[string]string)}
	w.writeObject("", reflect.TypeFor[status.Cluster](), "These fields describe the cluster as a whole.")
	manualpage.Check(t, statusJSONPage, w.page.String())
}

type statusJSONWriter struct {
	t        *testing.T
	promised []string
	page     strings.Builder
	packages map[string]map[string]string // comments, by import path and by Type.Field
}

// writeObject writes a table of an object's plain fields, and then a section for each object in it.
func (w *statusJSONWriter) writeObject(path string, typ reflect.Type, meaning string) {
	var rows strings.Builder
	var nested []jsonField
	for _, field := range jsonFields(path, typ) {
		switch {
		case !w.hasPromise(field):
		case field.object != nil:
			nested = append(nested, field)
		default:
			fmt.Fprintf(&rows, "| `%s` | %s | %s |\n", field.name, field.kind, w.meaning(field.owner, field.goName))
		}
	}

	if rows.Len() > 0 {
		fmt.Fprintf(&w.page, "\n%s\n\n%s\n\n| Field | Type | Meaning |\n|---|---|---|\n%s", objectTitle(path), meaning, rows.String())
	}
	for _, field := range nested {
		w.writeObject(field.path, field.object, w.meaning(field.owner, field.goName))
	}
}

// hasPromise reports whether a field is promised, or is an object with a promised field.
func (w *statusJSONWriter) hasPromise(field jsonField) bool {
	prefix := "GET /status " + field.path
	return slices.ContainsFunc(w.promised, func(line string) bool {
		return strings.HasPrefix(line, prefix+":") || strings.HasPrefix(line, prefix+".")
	})
}

func objectTitle(path string) string {
	switch {
	case path == "":
		return "## Top level"
	case strings.Contains(path, "."):
		return "### `" + path + "`"
	}
	return "## `" + path + "`"
}

// meaning turns the comment "Alive is true if it runs." into "True if it runs."
func (w *statusJSONWriter) meaning(typ reflect.Type, field string) string {
	if w.packages[typ.PkgPath()] == nil {
		w.packages[typ.PkgPath()] = fieldComments(w.t, typ.PkgPath())
	}

	text, _, _ := strings.Cut(w.packages[typ.PkgPath()][typ.Name()+"."+field], "\n\n")
	text = regexp.MustCompile("^"+field+" (is|are) ").ReplaceAllString(manualpage.Markdown(text), "")
	if text == "" {
		w.t.Fatalf("%s.%s needs a comment for the manual", typ, field)
	}
	return strings.ToUpper(text[:1]) + strings.TrimSuffix(text[1:], ".") + "."
}

// fieldComments returns the comments of a package's struct fields, by Type.Field.
func fieldComments(t *testing.T, importPath string) map[string]string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join("../..", strings.TrimPrefix(importPath, "lockstep/"), "*.go"))
	if err != nil {
		t.Fatal(err)
	}

	comments := make(map[string]string)
	for _, name := range slices.DeleteFunc(files, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}

		for node := range ast.Preorder(file) {
			if spec, ok := node.(*ast.TypeSpec); ok {
				addFieldComments(comments, spec)
			}
		}
	}
	return comments
}

func addFieldComments(comments map[string]string, spec *ast.TypeSpec) {
	declared, ok := spec.Type.(*ast.StructType)
	if !ok {
		return
	}

	for _, field := range declared.Fields.List {
		for _, name := range field.Names {
			comments[spec.Name.Name+"."+name.Name] = cmp.Or(field.Doc.Text(), field.Comment.Text())
		}
	}
}
