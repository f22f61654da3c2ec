package setup

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// settingNames returns the dotted paths of the values in a decoded YAML mapping.
func settingNames(prefix string, section map[string]any) (names []string) {
	for key, value := range section {
		if inner, ok := value.(map[string]any); ok {
			names = append(names, settingNames(prefix+key+".", inner)...)
		} else {
			names = append(names, prefix+key)
		}
	}
	return names
}

func TestSettingsPageBeginsWithWhatInitWrites(t *testing.T) {
	s := newSite(t, plainBroker)
	s.Sets = []string{"backup.to=/var/backups/kafka"}
	s.create()

	var file map[string]any
	if err := yaml.Unmarshal(must(os.ReadFile(s.file(1, configFile))), &file); err != nil {
		t.Fatal(err)
	}
	written := settingNames("", file)
	slices.Sort(written)

	beginning, _, _ := strings.Cut(string(must(os.ReadFile("../../../docs/reference/settings.md"))), "\n## ")
	var listed []string
	for _, m := range regexp.MustCompile("\\[`([a-z_.]+)`\\]").FindAllStringSubmatch(beginning, -1) {
		listed = append(listed, m[1])
	}
	slices.Sort(listed)

	if !slices.Equal(listed, written) {
		t.Errorf("update commonSettings in configs/settingspage_test.go: it lists\n%v\nbut init writes\n%v", listed, written)
	}
}
