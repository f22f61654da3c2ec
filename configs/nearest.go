package configs

import (
	"slices"
	"strings"

	"github.com/agnivade/levenshtein"
)

// maxComparedKey limits the work of nearest. It is more than twice the longest key.
const maxComparedKey = 100

// nearest returns the candidate that name most likely means. A name without its section or
// its end, or with dots for underscores as in Kafka, counts as nearer than one with as many
// wrong letters. The first of equal candidates wins.
func nearest(name string, candidates []string) string {
	name = name[:min(len(name), maxComparedKey)]
	return slices.MinFunc(candidates, func(a, b string) int { return keyDistance(name, a) - keyDistance(name, b) })
}

// nearMiss returns the key that name, without its prefix, seems to misspell.
func (t *keyTable) nearMiss(name string) (path string, near bool) {
	path = nearest(name, t.paths)
	return path, keyDistance(name, path) <= max(2, len(name)/5)
}

// misplaced is the distance, in edits, of a correct key in a wrong section.
const misplaced = 2

func keyDistance(name, candidate string) int {
	flatName := flatten(name)
	flat := flatten(candidate)
	d := levenshtein.ComputeDistance(flatName, flat)
	if flatName != "" && strings.HasPrefix(flat, flatName) {
		d = min(d, 1+len(flat)-len(flatName), 2) // name lacks its end
	}
	if _, unsectioned, ok := strings.Cut(candidate, "."); ok {
		d = min(d, misplaced+levenshtein.ComputeDistance(flatName, flatten(unsectioned)),
			misplaced+levenshtein.ComputeDistance(flatten(lastPart(name)), flatten(lastPart(candidate))))
	}
	return d
}

func flatten(key string) string {
	return strings.ReplaceAll(strings.ToLower(key), ".", "_")
}

func lastPart(path string) string { return path[strings.LastIndex(path, ".")+1:] }
