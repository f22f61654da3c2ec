// Package docs embeds the manual, so that a node can show the pages that its status names.
package docs

import "embed"

// Files are the pages and their pictures, by their path in this folder. No pattern names cli: make docs builds without it.
//
//go:embed *.md */*.md images
var Files embed.FS
