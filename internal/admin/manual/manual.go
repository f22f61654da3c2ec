// Package manual renders the embedded manual as HTML. A page is served under its own path, such as docs/operating/full-disk.md,
// so its relative links need no change.
package manual

import (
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
	// HTML has no script and no style, and loads only the manual's own pictures.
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
		// The safe mode would drop text that looks like HTML, and no test could notice it. All input is part of the binary.
		goldmark.WithRendererOptions(html.WithUnsafe()))
	tree := markdown.Parser().Parse(text.NewReader(source))

	title, sections := addAnchors(tree, source)
	unlinkMissing(tree, files, path.Dir(name))
	linkPictures(tree)
	labelCells(tree, source)

	var out strings.Builder
	err = markdown.Renderer().Render(&out, source, tree)
	page := Page{Title: title, HTML: keepWordsWhole(listFlags(out.String()))}
	if len(source) >= longPage && len(sections) > 1 {
		contents := `<ul class="contents" aria-label="Contents">` + strings.Join(sections, "") + "</ul>"
		page.HTML = strings.Replace(page.HTML, "</h1>", "</h1>"+contents, 1)
	}
	return page, err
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

// plainText returns the text below a node, without its markup.
func plainText(node ast.Node, source []byte) string {
	var words strings.Builder
	for _, t := range find[*ast.Text](node) {
		words.Write(t.Value(source))
	}
	return words.String()
}

var notInAnchor = regexp.MustCompile(`[^\w -]`)

// addAnchors gives headings the ids that GitHub gives them, because the manual's links use those. It returns the first heading,
// and an HTML list item that links to each of the others.
func addAnchors(tree ast.Node, source []byte) (title string, sections []string) {
	seen := make(map[string]int)
	for i, heading := range find[*ast.Heading](tree) {
		words := plainText(heading, source)
		anchor := strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(words), ""), " ", "-")
		id := anchor
		if n := seen[anchor]; n > 0 {
			id = fmt.Sprintf("%s-%d", anchor, n)
		}
		seen[anchor]++
		heading.SetAttributeString("id", []byte(id))

		if i == 0 {
			title = words
			continue
		}
		label := util.EscapeHTML([]byte(words))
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

// Picture returns the picture with that path below docs/, and its media type.
func Picture(name string) (data []byte, mediaType string, found bool) {
	mediaType, found = pictureTypes[path.Ext(name)]
	if !found {
		return nil, "", false
	}
	data, err := fs.ReadFile(docs.Files, name)
	return data, mediaType, err == nil
}
