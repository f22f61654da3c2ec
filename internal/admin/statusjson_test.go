package admin

import (
	"cmp"
	"encoding"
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
	"time"

	"lockstep/internal/cluster/status"
	"lockstep/internal/testkit/manualpage"
)

const statusJSONPage = referenceDir + "status-json.md"

// omittedFields are still sent, because the manual of 1.4.0 teaches them. The page leaves them out, so that a later release can
// remove them.
var omittedFields = []string{"Cluster.Problems", "Cluster.Warnings", "Cluster.Limits", "Node.Coordinators"}

// The page is written from the comments of the fields of status.Cluster, and of the types in it. Only the first paragraph of a
// comment is used, so notes for developers go into a second one.
func TestStatusJSONPage(t *testing.T) {
	t.Parallel()
	w := statusJSONWriter{t: t, packages: make(map[string]map[string]string)}
	w.writeObject(jsonField{typ: reflect.TypeFor[status.Cluster](), meaning: "These fields describe the cluster as a whole."})

	fields := documentedFields(w.page.String())
	for _, field := range documentedFields(manualpage.Generated(t, statusJSONPage)) {
		if !slices.Contains(fields, field) {
			t.Errorf("%s is gone, but the manual teaches it; if CONTRIBUTING.md allows that, delete its row from the page", field)
		}
	}

	if !t.Failed() {
		manualpage.Check(t, statusJSONPage, w.page.String())
	}
}

// jsonField is a field of the JSON.
type jsonField struct {
	name    string // for an object, its whole path
	typ     reflect.Type
	meaning string
}

type statusJSONWriter struct {
	t        *testing.T
	page     strings.Builder
	packages map[string]map[string]string // comments, by import path and by Type.Field
}

// writeObject writes a table of an object's plain fields, and then a section for each object in it.
func (w *statusJSONWriter) writeObject(object jsonField) {
	title := "## Top level"
	if strings.Contains(object.name, ".") {
		title = "### `" + object.name + "`"
	} else if object.name != "" {
		title = "## `" + object.name + "`"
	}
	fmt.Fprintf(&w.page, "\n%s\n\n%s\n\n| Field | Type | Meaning |\n|---|---|---|\n", title, object.meaning)

	var nested []jsonField
	for _, field := range w.fields(object.typ) {
		switch kind := jsonType(field.typ); kind {
		case "object":
			nested = append(nested, jsonField{fieldPath(object.name, field.name), field.typ, field.meaning})
		case "list of objects":
			nested = append(nested, jsonField{fieldPath(object.name, field.name) + "[]", field.typ.Elem(), field.meaning})
		default:
			fmt.Fprintf(&w.page, "| `%s` | %s | %s |\n", field.name, kind, field.meaning)
		}
	}

	for _, inner := range nested {
		w.writeObject(inner)
	}
}

func (w *statusJSONWriter) fields(typ reflect.Type) (all []jsonField) {
	if typ.Kind() == reflect.Pointer {
		return w.fields(typ.Elem())
	}

	for field := range typ.Fields() {
		field := field
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		switch {
		case slices.Contains(omittedFields, typ.Name()+"."+field.Name):
			continue
		case field.Anonymous && name == "":
			all = append(all, w.fields(field.Type)...)
		case field.IsExported() && name != "-":
			all = append(all, jsonField{cmp.Or(name, field.Name), field.Type, w.meaning(typ, field.Name)})
		}
	}
	return all
}

func jsonType(typ reflect.Type) string {
	switch kind := typ.Kind(); {
	case kind == reflect.Pointer:
		return jsonType(typ.Elem())
	case kind == reflect.Slice:
		return "list of " + jsonType(typ.Elem()) + "s"
	case kind == reflect.Map:
		if typ.Elem().Kind() == reflect.Slice {
			return "map of lists of " + jsonType(typ.Elem().Elem()) + "s"
		}
		return "map of " + jsonType(typ.Elem()) + "s"
	case typ == reflect.TypeFor[time.Time]():
		return "time"
	case kind == reflect.String || typ.Implements(reflect.TypeFor[encoding.TextMarshaler]()):
		return "string"
	case kind == reflect.Struct:
		return "object"
	case kind == reflect.Bool:
		return "boolean"
	}
	return "number"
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
