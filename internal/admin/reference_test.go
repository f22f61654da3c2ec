package admin

import (
	"cmp"
	"encoding"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"lockstep/internal/admin/inventory"
	"lockstep/internal/cluster/status"
)

const (
	referenceDir  = "../../docs/reference/"
	promisedFile  = "testdata/promised.txt"
	withdrawnFile = "testdata/withdrawn.txt"
)

func fileText(t *testing.T, path string) string {
	t.Helper()
	raw, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(raw)
}

// captured returns the first group of each match.
func captured(pattern, text string) (all []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		all = append(all, m[1])
	}
	return all
}

// routesInSource returns the port's routes. A ServeMux does not list its patterns, so they are read from the source.
func routesInSource(t *testing.T) (routes []string) {
	t.Helper()
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}

	for _, file := range files {
		if strings.HasSuffix(file, "_test.go") {
			continue
		}

		source := strings.ReplaceAll(fileText(t, file), "{$}", "")
		routes = append(routes, captured(`"([A-Z]+ /[^" ]*)"`, source)...)
		routes = append(routes, captured(`\.Handle(?:Func)?\("(/[^"]*)"`, source)...)
	}
	return routes
}

// listedInterface returns the lines of a file in the form of existingInterface, without comments.
func listedInterface(t *testing.T, path string) []string {
	t.Helper()
	return captured(`(?m)^([^#\n].*)$`, fileText(t, path))
}

// existingInterface returns a line for each route, such as "GET /status", and for each plain value in the JSON of the routes that
// scripts read, such as "GET /status nodes[].id: number".
func existingInterface(t *testing.T) []string {
	t.Helper()
	return slices.Concat(routesInSource(t),
		fieldLines("GET /status", "", reflect.TypeFor[status.Cluster]()),
		fieldLines("GET /topics", "", reflect.TypeFor[inventory.TopicList]()),
		fieldLines("GET /topics?topic", "", reflect.TypeFor[inventory.TopicDetail]()),
		fieldLines("GET /groups", "", reflect.TypeFor[inventory.GroupList]()),
		fieldLines("GET /groups?group", "", reflect.TypeFor[inventory.GroupDetail]()),
		fieldLines("GET /members", "[]", reflect.TypeFor[status.Member]()))
}

func TestPromisedRoutesAndFieldsKeepTheirNamesAndTypes(t *testing.T) {
	t.Parallel()
	existing := existingInterface(t)
	for _, file := range []string{promisedFile, withdrawnFile} {
		for _, line := range listedInterface(t, file) {
			if !slices.Contains(existing, line) {
				t.Errorf("%q of %s is gone or has another type: see Compatibility in CONTRIBUTING.md", line, file)
			}
		}
	}
}

// Each row of the page's tables is a route, or a route with the fields of its response. Those of /status have their own page.
func TestAdminPortPageListsWhatIsPromised(t *testing.T) {
	t.Parallel()
	var documented []string
	for _, row := range captured("(?m)^\\| (`[A-Z]+ /.*)$", fileText(t, referenceDir+"admin-port.md")) {
		documented = append(documented, documentedInRow(row)...)
	}

	var promised []string
	for _, line := range listedInterface(t, promisedFile) {
		if name, _, _ := strings.Cut(line, ":"); !strings.HasPrefix(name, "GET /status ") {
			promised = append(promised, name)
		}
	}

	slices.Sort(documented)
	slices.Sort(promised)
	if len(promised) == 0 || !slices.Equal(documented, promised) {
		t.Errorf("admin-port.md lists\n%q\nbut %s lists\n%q", documented, promisedFile, promised)
	}
}

// documentedInRow reads a row of the table of routes, which has three cells, or of the table of fields, which has two.
func documentedInRow(row string) (all []string) {
	names := captured("`([^`]+)`", row)
	if strings.Count(row, "|") == 3 {
		return names[:1]
	}

	route, _, _ := strings.Cut(names[0], "=")
	for _, field := range names[1:] {
		all = append(all, route+" "+field)
	}
	return all
}

func fieldLines(route, path string, typ reflect.Type) (all []string) {
	for _, field := range jsonFields(path, typ) {
		if field.object != nil {
			all = append(all, fieldLines(route, field.path, field.object)...)
		} else {
			all = append(all, route+" "+field.path+": "+field.kind)
		}
	}
	return all
}

// jsonField is a field of a struct, as its JSON shows it.
type jsonField struct {
	name   string
	path   string       // such as nodes[].broker.state
	kind   string       // such as "list of numbers"
	object reflect.Type // nil unless the field is an object or a list of objects

	owner  reflect.Type // the struct that declares the field
	goName string
}

// jsonFields returns the fields of the object at a path, with those of its embedded structs.
func jsonFields(path string, typ reflect.Type) (all []jsonField) {
	if typ.Kind() == reflect.Pointer {
		return jsonFields(path, typ.Elem())
	}

	for declared := range typ.Fields() {
		name, _, _ := strings.Cut(declared.Tag.Get("json"), ",")
		if declared.Anonymous && name == "" {
			all = append(all, jsonFields(path, declared.Type)...)
			continue
		}
		if !declared.IsExported() || name == "-" {
			continue
		}

		field := jsonField{name: cmp.Or(name, declared.Name), kind: jsonType(declared.Type), owner: typ, goName: declared.Name}
		field.path = strings.TrimPrefix(path+"."+field.name, ".")
		switch field.kind {
		case "object":
			field.object = declared.Type
		case "list of objects":
			field.object = declared.Type.Elem()
			field.path += "[]"
		}
		all = append(all, field)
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
