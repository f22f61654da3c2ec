// Package words formats parts of messages.
package words

import (
	"fmt"
	"strings"
)

// List joins the first names with commas, and counts those beyond most, as in "a, b and 3 more".
func List(names []string, most int) string {
	if len(names) <= most {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
}

// Each formats each value as fmt.Sprint does.
func Each[T any](values []T) (texts []string) {
	for _, v := range values {
		texts = append(texts, fmt.Sprint(v))
	}
	return texts
}
