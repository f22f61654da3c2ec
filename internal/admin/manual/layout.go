package manual

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/yuin/goldmark/ast"
	tableast "github.com/yuin/goldmark/extension/ast"
)

// linkPictures makes each picture a link to itself, because a narrow screen shrinks it until its text cannot be read.
func linkPictures(tree ast.Node) {
	for _, picture := range find[*ast.Image](tree) {
		link := ast.NewLink()
		link.Destination = picture.Destination
		link.Title = []byte("Open the picture in full size")

		parent := picture.Parent()
		parent.ReplaceChild(parent, picture, link)
		link.AppendChild(link, picture)
	}
}

// labelCells gives each cell the name of its column. A narrow screen shows the cells of a row below each other, with these names.
func labelCells(tree ast.Node, source []byte) {
	for _, table := range find[*tableast.Table](tree) {
		columns := find[*tableast.TableCell](table.FirstChild())
		for _, row := range find[*tableast.TableRow](table) {
			for i, cell := range find[*tableast.TableCell](row) {
				if label := plainText(columns[i], source); label != "" {
					cell.SetAttributeString("data-label", []byte(label))
				}
			}
		}
	}
}

var (
	codeBlock = regexp.MustCompile(`<pre><code>([^<]*)</code></pre>`)
	// flagLine is a line of a command's help, such as "  -o, --output string   table or json".
	flagLine = regexp.MustCompile(`^ +((?:-\w, )?--\S+(?: \S+)?)  +(.+)\n$`)
	flagName = regexp.MustCompile(`\B--[a-z][a-z-]*`)
)

// listFlags turns each block of a command's flags into a description list. The block's lines are aligned for a wide terminal,
// and would wrap into the column of the flags.
func listFlags(page string) string {
	return codeBlock.ReplaceAllStringFunc(page, func(block string) string {
		var items strings.Builder
		for line := range strings.Lines(codeBlock.FindStringSubmatch(block)[1]) {
			flag := flagLine.FindStringSubmatch(line)
			if flag == nil {
				return block
			}
			fmt.Fprintf(&items, "<dt><code>%s</code></dt><dd>%s</dd>\n", flag[1], flagName.ReplaceAllString(flag[2], "<code>$0</code>"))
		}
		return `<dl class="flags">` + items.String() + "</dl>"
	})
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
