// Package manual renders the embedded manual as HTML. A page is served under its own path, such as docs/operating/full-disk.md,
// so its relative links need no change.
package manual

import (
	"encoding/base64"
	"fmt"
	"io/fs"
	"net/url"
	"path"
	"regexp"
	"strings"

	"github.com/yuin/goldmark"
	"github.com/yuin/goldmark/ast"
	"github.com/yuin/goldmark/extension"
	"github.com/yuin/goldmark/renderer/html"
	"github.com/yuin/goldmark/text"
	"github.com/yuin/goldmark/util"

	"lockstep/docs"
)

// Index is the page that lists all others.
const Index = "README.md"

// longPage is the size in bytes from which a page gets a table of contents. It is about two screens.
const longPage = 5000

// Page is one rendered page.
type Page struct {
	Title string
	// HTML has no script and no style, and loads nothing: pictures are part of it.
	HTML string
}

// Render returns the page with that path below docs/. The error is fs.ErrNotExist if there is none.
func Render(name string) (Page, error) { return render(docs.Files, name) }

// Has reports whether the manual has a page with that path below docs/.
func Has(name string) bool { return has(docs.Files, name) }

func has(files fs.FS, name string) bool {
	_, err := fs.Stat(files, name)
	return err == nil && path.Ext(name) == ".md"
}

func render(files fs.FS, name string) (Page, error) {
	if !has(files, name) {
		return Page{}, fs.ErrNotExist
	}
	source, err := fs.ReadFile(files, name)
	if err != nil {
		return Page{}, err
	}

	markdown := goldmark.New(
		// By default a column is aligned by a style attribute, which the content security policy forbids.
		goldmark.WithExtensions(extension.NewTable(extension.WithTableCellAlignMethod(extension.TableCellAlignAttribute))),
		// The safe mode drops SVG pictures. All input is part of the binary.
		goldmark.WithRendererOptions(html.WithUnsafe()))
	tree := markdown.Parser().Parse(text.NewReader(source))

	title, sections := addAnchors(tree, source)
	unlinkMissing(tree, files, path.Dir(name))
	if err := inlinePictures(tree, files, path.Dir(name)); err != nil {
		return Page{}, err
	}

	var out strings.Builder
	err = markdown.Renderer().Render(&out, source, tree)
	page := Page{Title: title, HTML: keepWordsWhole(out.String())}
	if len(source) >= longPage && len(sections) > 1 {
		contents := `<ul class="contents" aria-label="Contents">` + strings.Join(sections, "") + "</ul>"
		page.HTML = strings.Replace(page.HTML, "</h1>", "</h1>"+contents, 1)
	}
	return page, err
}

var (
	codeElement  = regexp.MustCompile(`(<pre>)?<code>[^<]*</code>`)
	wordWithDash = regexp.MustCompile(`[^\s<>]*-[^\s<>]*`)
)

// phoneLine is how many characters of code fit on one line of a narrow screen.
const phoneLine = 32

// keepWordsWhole stops a browser from breaking inline code such as --unit after a dash. CSS alone can only forbid all breaks, also
// those between the words of a long command.
func keepWordsWhole(page string) string {
	keep := func(word string) string {
		if len(word) > phoneLine {
			return word
		}
		return `<span class="nowrap">` + word + "</span>"
	}

	return codeElement.ReplaceAllStringFunc(page, func(code string) string {
		if strings.HasPrefix(code, "<pre>") {
			return code
		}
		return wordWithDash.ReplaceAllStringFunc(code, keep)
	})
}

// find returns the nodes of one type, in the order of the text.
func find[N ast.Node](parent ast.Node) (all []N) {
	for child := parent.FirstChild(); child != nil; child = child.NextSibling() {
		if n, ok := child.(N); ok {
			all = append(all, n)
		}
		all = append(all, find[N](child)...)
	}
	return all
}

var notInAnchor = regexp.MustCompile(`[^\w -]`)

// addAnchors gives headings the ids that GitHub gives them, because the manual's links use those. It returns the first heading,
// and an HTML list item that links to each of the others.
func addAnchors(tree ast.Node, source []byte) (title string, sections []string) {
	seen := make(map[string]int)
	for i, heading := range find[*ast.Heading](tree) {
		var words strings.Builder
		for _, t := range find[*ast.Text](heading) {
			words.Write(t.Value(source))
		}

		anchor := strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(words.String()), ""), " ", "-")
		id := anchor
		if n := seen[anchor]; n > 0 {
			id = fmt.Sprintf("%s-%d", anchor, n)
		}
		seen[anchor]++
		heading.SetAttributeString("id", []byte(id))

		if i == 0 {
			title = words.String()
			continue
		}
		label := util.EscapeHTML([]byte(words.String()))
		sections = append(sections, fmt.Sprintf(`<li class="level%d"><a href="#%s">%s</a></li>`, heading.Level, id, label))
	}
	return title, sections
}

// unlinkMissing turns links to the source tree's other files, such as the changelog, into their text and the file's path.
func unlinkMissing(tree ast.Node, files fs.FS, dir string) {
	for _, link := range find[*ast.Link](tree) {
		target, err := url.Parse(string(link.Destination))
		if err != nil || target.IsAbs() || target.Path == "" || has(files, path.Join(dir, target.Path)) {
			continue
		}

		parent := link.Parent()
		for link.HasChildren() {
			parent.InsertBefore(parent, link, link.FirstChild())
		}
		where := fmt.Sprintf(" (%s in the source tree)", path.Join("docs", dir, target.Path))
		parent.ReplaceChild(parent, link, ast.NewString([]byte(where)))
	}
}

var pictureTypes = map[string]string{".png": "image/png", ".svg": "image/svg+xml"}

// inlinePictures makes pictures data URLs, the only ones that the content security policy allows.
func inlinePictures(tree ast.Node, files fs.FS, dir string) error {
	for _, picture := range find[*ast.Image](tree) {
		name := path.Join(dir, string(picture.Destination))
		data, err := fs.ReadFile(files, name)
		if err != nil {
			return fmt.Errorf("read a picture: %w", err)
		}
		picture.Destination = []byte("data:" + pictureTypes[path.Ext(name)] + ";base64," + base64.StdEncoding.EncodeToString(data))
	}
	return nil
}
