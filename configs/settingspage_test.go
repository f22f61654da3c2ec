package configs

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

var writePage = flag.Bool("write-page", false, "write docs/reference/settings.md, as make docs does")

const settingsPage = "../docs/reference/settings.md"

// TestSettingsPage generates the page of settings from reference.yaml.
func TestSettingsPage(t *testing.T) {
	raw, err := os.ReadFile("reference.yaml")
	var doc yaml.Node
	if err != nil || yaml.Unmarshal(raw, &doc) != nil {
		t.Fatal("reference.yaml cannot be read: ", err)
	}
	page := "# Settings\n\n<!-- make docs writes this page from configs/reference.yaml. -->\n\n" + prose(doc.HeadComment) + "\n"
	top := doc.Content[0].Content
	for i := 0; i < len(top); i += 2 {
		page += "\n## " + top[i].Value + "\n\n" + describeSetting(t, top[i].Value, top[i], top[i+1])
	}
	if *writePage {
		err = os.WriteFile(settingsPage, []byte(page), 0o644)
	}
	if has, _ := os.ReadFile(settingsPage); string(has) != page || err != nil {
		t.Errorf("%s is not what reference.yaml says: run make docs (%v)", settingsPage, err)
	}
}

// describeSetting returns a list item for a setting, or for each setting of a section.
func describeSetting(t *testing.T, path string, key, value *yaml.Node) (text string) {
	if value.Kind != yaml.MappingNode {
		if value.Kind == yaml.SequenceNode {
			value.Style = yaml.FlowStyle
		}
		value.FootComment = ""
		shown, err := yaml.Marshal(value)
		if err != nil {
			t.Fatal(err)
		}

		label := ""
		if slices.Contains(examples, path) {
			label = ", for example"
		}
		return fmt.Sprintf("- **`%s`**%s `%s`: %s\n", path, label, strings.TrimSpace(string(shown)), prose(key.HeadComment))
	}
	if key.HeadComment != "" {
		text = fmt.Sprintf("- **`%s`**: %s\n", path, prose(key.HeadComment))
	}
	for i := 0; i < len(value.Content); i += 2 {
		text += describeSetting(t, path+"."+value.Content[i].Value, value.Content[i], value.Content[i+1])
	}
	return text
}

var namedPage = regexp.MustCompile(`docs/([\w/-]+\.md)`)

// prose joins the lines of a comment, and links the pages that it names.
func prose(comment string) string {
	var paragraphs []string
	for p := range strings.SplitSeq(comment, "\n#\n") {
		paragraphs = append(paragraphs, strings.Join(strings.Fields(strings.ReplaceAll("\n"+p, "\n#", " ")), " "))
	}
	text := strings.NewReplacer("<", "&lt;", "*", `\*`).Replace(strings.Join(paragraphs, "\n\n"))
	return namedPage.ReplaceAllString(text, "[$1](../$1)")
}
