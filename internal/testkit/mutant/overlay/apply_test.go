package main

import (
	"fmt"
	"strings"
	"testing"
	"testing/fstest"
)

// applyTexts applies patches with the names p0, p1 and so on to a tree that has the file a.go.
func applyTexts(texts ...string) (map[string]string, error) {
	tree := fstest.MapFS{"a.go": {Data: []byte("package a\none\ntwice\ntwo\ntwice\n\nthree\n")}}
	for i, text := range texts {
		tree[fmt.Sprintf("%s/p%d.patch", patchDir, i)] = &fstest.MapFile{Data: []byte(text)}
	}

	patches, err := readPatches(tree)
	if err != nil {
		return nil, err
	}
	return apply(tree, patches)
}

const (
	changes = "A bug.\n\n--- a/a.go\n+++ b/a.go\n@@ -90,1 +90,1 @@\n"
	creates = "A bug.\n\n--- /dev/null\n+++ b/b.go\n@@ -0,0 +1,1 @@\n+package a\n"
)

func TestPatchesAreMerged(t *testing.T) {
	files, err := applyTexts(
		changes+" two\n+after\n",
		changes+"-two\n+mutant.On()\n",
		changes+"+before\n two\n@@\n-twice\n\n three\n+end\n",
		creates)
	if err != nil {
		t.Fatal(err)
	}

	want := fmt.Sprintf("package a; import %q\none\ntwice\nbefore\nmutant.On()\nafter\n\nthree\nend\n", helpers[0])
	if files["a.go"] != want || files["b.go"] != "package a\n" || len(files) != 2 {
		t.Errorf("got %q, want %q and a new file", files, want)
	}
}

func TestBadPatchesAreRefused(t *testing.T) {
	for name, c := range map[string]struct {
		patches []string
		want    string
	}{
		"no patches":           {nil, "there are no patches"},
		"a changed line":       {[]string{changes + "-four\n"}, "has them 0 times"},
		"a part of a line":     {[]string{changes + "-thr\n"}, "has them 0 times"},
		"an ambiguous line":    {[]string{changes + " twice\n+new\n"}, "has them 2 times"},
		"no context":           {[]string{changes + "+new\n"}, "must have these lines once"},
		"one line, two times":  {[]string{changes + "-one\n+a\n", changes + "-one\n+b\n"}, "p0.patch and p1.patch both change line 2"},
		"into removed lines":   {[]string{changes + "-one\n-twice\n", changes + " one\n+b\n"}, "both change line 3"},
		"a missing file":       {[]string{strings.ReplaceAll(changes, "a.go", "c.go") + "-one\n"}, "no longer applies"},
		"a file exists":        {[]string{strings.ReplaceAll(creates, "b.go", "a.go")}, "creates a.go"},
		"one file, two times":  {[]string{creates, creates}, "creates b.go"},
		"no description":       {[]string{strings.TrimPrefix(creates, "A bug.")}, "needs a description"},
		"no hunk":              {[]string{"A bug.\n"}, "at least one hunk"},
		"a line has no prefix": {[]string{changes + "one\n"}, "line 6 is not part"},
	} {
		if _, err := applyTexts(c.patches...); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want an error with %q", name, err, c.want)
		}
	}
}
