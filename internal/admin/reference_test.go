package admin

import (
	"cmp"
	"net/netip"
	"os"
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

const referenceDir = "../../docs/reference/"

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

func compareWithReference(t *testing.T, page string, documented, existing []string) {
	t.Helper()
	if len(existing) == 0 {
		t.Fatal("nothing was found in the code")
	}

	for _, name := range existing {
		if !slices.Contains(documented, name) {
			t.Errorf("%s lacks %s", page, name)
		}
	}
	for _, name := range documented {
		if !slices.Contains(existing, name) {
			t.Errorf("%s has %s, which does not exist; what the manual teaches must keep working", page, name)
		}
	}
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

func TestEveryRouteIsDocumented(t *testing.T) {
	t.Parallel()
	const page = "admin-port.md"
	compareWithReference(t, page, captured("(?m)^\\| `([^`]+)`", fileText(t, referenceDir+page)), routesInSource(t))
}

func TestEveryStatusFieldIsDocumented(t *testing.T) {
	t.Parallel()
	documented := documentedFields(manualpage.Generated(t, statusJSONPage))
	documented = append(documented, "problems", "warnings", "limits", "nodes[].coordinator_slots") // see omittedFields
	compareWithReference(t, statusJSONPage, documented, jsonFields("", reflect.TypeFor[status.Cluster]()))
}

// documentedFields returns the paths in a page. A heading names an object, and each row below it names one of its fields.
func documentedFields(page string) (all []string) {
	object := ""
	for line := range strings.Lines(page) {
		_, name, _ := strings.Cut(line, "`")
		name, _, _ = strings.Cut(name, "`")
		switch {
		case strings.HasPrefix(line, "##"):
			object = name
		case strings.HasPrefix(line, "| `"):
			all = append(all, fieldPath(object, name))
		}
	}
	return all
}

func fieldPath(object, field string) string { return strings.TrimPrefix(object+"."+field, ".") }

// jsonFields returns the paths of the plain values in a type's JSON, such as nodes[].broker.state.
func jsonFields(path string, typ reflect.Type) (all []string) {
	switch kind := typ.Kind(); {
	case kind == reflect.Pointer:
		return jsonFields(path, typ.Elem())
	case kind == reflect.Slice || kind == reflect.Map:
		return jsonFields(path+"[]", typ.Elem())
	case kind != reflect.Struct || typ == reflect.TypeFor[time.Time]() || typ == reflect.TypeFor[netip.Addr]():
		return []string{strings.TrimRight(path, "[]")}
	}

	for field := range typ.Fields() {
		field := field
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		switch {
		case field.Anonymous && name == "":
			all = append(all, jsonFields(path, field.Type)...)
		case field.IsExported() && name != "-":
			all = append(all, jsonFields(fieldPath(path, cmp.Or(name, field.Name)), field.Type)...)
		}
	}
	return all
}
