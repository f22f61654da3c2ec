package manual

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"
)

var (
	localLink     = regexp.MustCompile(`<a href="([^":#]*)#?([^":]*)"`)
	ownTag        = regexp.MustCompile(`<!--|<span class="nowrap">|</span>|</?(h\d|p|a|em|strong|code|pre|[oud]l|li|d[td]|table|thead|tbody|t[rhd]|img|br|hr|blockquote)[ >]`)
	unlistedFlags = regexp.MustCompile(`>Options[^<]*</h3>\s*<pre>`)
	picture       = regexp.MustCompile(`<a href="([^"]*)" title="[^"]*"><img src="([^"]*)"`)
)

// The pages are listed from the disk, so that one which is not embedded fails too.
func TestEveryPageRendersWithWorkingLinks(t *testing.T) {
	pages := make(map[string]string)
	err := fs.WalkDir(os.DirFS("../../../docs"), ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || path.Ext(name) != ".md" {
			return err
		}

		p, err := Render(name)
		if err != nil || p.Title == "" {
			t.Errorf("%s: title %q, %v", name, p.Title, err)
		}
		pages[name] = p.HTML
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}

	var anchors, pictures int
	for name, html := range pages {
		if _, tag, found := strings.Cut(ownTag.ReplaceAllString(html, ""), "<"); found {
			t.Errorf("%s has HTML of its own, <%.20s: put it into backticks", name, tag)
		}
		if strings.HasPrefix(name, "cli/") && unlistedFlags.MatchString(html) {
			t.Errorf("%s shows its flags as a block of code", name)
		}

		for _, m := range localLink.FindAllStringSubmatch(picture.ReplaceAllString(html, ""), -1) {
			target := name
			if m[1] != "" {
				target = path.Join(path.Dir(name), m[1])
			}
			if pages[target] == "" || m[2] != "" && !strings.Contains(pages[target], ` id="`+m[2]+`"`) {
				t.Errorf("%s has a dead link to %s#%s", name, target, m[2])
			}
			anchors += min(len(m[2]), 1)
		}

		for _, m := range picture.FindAllStringSubmatch(html, -1) {
			if _, _, found := Picture(path.Join(path.Dir(name), m[2])); !found || m[1] != m[2] {
				t.Errorf("%s has the picture %q with a link to %q, and found is %t", name, m[2], m[1], found)
			}
			pictures++
		}
	}

	if anchors == 0 || pictures == 0 {
		t.Errorf("%d anchors and %d pictures were checked", anchors, pictures)
	}
}

func TestRender(t *testing.T) {
	files := fstest.MapFS{"b.md": {}, "in/a.md": {Data: []byte("# Set `data_dir`, now\n## Steps\n## Steps\n" +
		"[the *change*log](../../CHANGELOG.md), [b](../b.md#x), [Kafka](https://kafka.example/)\n\n| n |\n|--:|\n| 1 |\n")}}

	p, err := render(files, "in/a.md")
	if err != nil || p.Title != "Set data_dir, now" {
		t.Fatalf("%+v, %v", p, err)
	}
	for _, want := range []string{`id="set-data_dir-now"`, `id="steps"`, `id="steps-1"`, `href="../b.md#x"`,
		"<p>the <em>change</em>log (CHANGELOG.md in the source tree), ", `href="https://kafka.example/"`, `<td align="right" data-label="n">`} {
		if !strings.Contains(p.HTML, want) {
			t.Errorf("no %s in %s", want, p.HTML)
		}
	}
}

func TestWordsWithDashesStayOnOneLine(t *testing.T) {
	long := strings.Repeat("long-", 10)
	files := fstest.MapFS{"a.md": {Data: []byte("# A\n`ls --unit <a-b> " + long + "` a-b\n```\nls -l\n```\n")}}

	const want = `<code>ls <span class="nowrap">--unit</span> <span class="nowrap">&lt;a-b&gt;</span> `
	p, err := render(files, "a.md")
	if err != nil || !strings.Contains(p.HTML, want+long+"</code> a-b") || !strings.Contains(p.HTML, "<pre><code>ls -l\n") {
		t.Errorf("%s, %v", p.HTML, err)
	}
}

func TestFlagsBecomeAList(t *testing.T) {
	const flags = "```\n      --at string   a <time>\n  -y, --yes         as for --at, in a--b\n```\n"
	files := fstest.MapFS{"a.md": {Data: []byte("# A\n" + flags + "```\n  --at 90m   first\nlockstep restore\n```\n")}}

	const want = `<dl class="flags"><dt><code>--at string</code></dt><dd>a &lt;time&gt;</dd>` + "\n" +
		`<dt><code>-y, --yes</code></dt><dd>as for <code>--at</code>, in a--b</dd>` + "\n</dl>\n<pre><code>  --at 90m"
	p, err := render(files, "a.md")
	if got := strings.NewReplacer(`<span class="nowrap">`, "", "</span>", "").Replace(p.HTML); err != nil || !strings.Contains(got, want) {
		t.Errorf("%s, %v", got, err)
	}
}

func TestLongPagesHaveContents(t *testing.T) {
	const headings = "# Title\n## Run `<script>` & wait\n### Steps\n## Steps\n```sh\n# on kafka-1\n```\n"
	filling := strings.Repeat("x", longPage)
	files := fstest.MapFS{
		"short.md":       {Data: []byte(headings)},
		"long.md":        {Data: []byte(headings + filling)},
		"one-section.md": {Data: []byte("# Title\n## Steps\n" + filling)},
	}

	for name, want := range map[string]string{
		"short.md":       "</h1>\n<h2",
		"one-section.md": "</h1>\n<h2",
		"long.md": `</h1><ul class="contents" aria-label="Contents">` +
			`<li class="level2"><a href="#run-script--wait">Run &lt;script&gt; &amp; wait</a></li>` +
			`<li class="level3"><a href="#steps">Steps</a></li>` +
			`<li class="level2"><a href="#steps-1">Steps</a></li></ul>`,
	} {
		if p, err := render(files, name); err != nil || !strings.Contains(p.HTML, want) {
			t.Errorf("%s: no %q in %.500s (%v)", name, want, p.HTML, err)
		}
	}
}

func TestOnlyPagesAreRendered(t *testing.T) {
	for _, name := range []string{"", "operating", "docs.go", "images/deployment.svg", "../README.md", "/README.md", "none.md", "\xff.md"} {
		if _, err := Render(name); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%q: %v", name, err)
		}
	}
}
