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

// commonSettings begins the page. A test of lockstep init checks that it names exactly the settings that init writes.
const commonSettings = `
Most clusters need only the settings in this table, and ''lockstep init'' writes them for you. It adds settings under [ssl](#ssl) and [broker](#broker) if your broker uses TLS or SASL. You can leave all others at their defaults.

| Settings | Purpose |
|---|---|
| [''node.id''](#node), [''cluster.id''](#cluster) | Identify the node and its cluster. |
| [''data_dir''](#data_dir) | Where the node keeps its Raft logs. |
| [''listeners''](#listeners), [''advertised_listeners''](#advertised_listeners) | Where clients connect, as in Kafka. |
| [''broker.bootstrap_server''](#broker) | Where the node reaches its own broker. |
| [''raft.listen''](#raft), [''raft.peers''](#raft) | Where the nodes reach each other. |
| [''raft.founders''](#raft), [''raft.bootstrap_quorum''](#raft) | Which nodes may start a new cluster, and when. |
| [''raft.tls.cert_file''](#raft), [''raft.tls.key_file''](#raft), [''raft.tls.ca_file''](#raft) | Mutual TLS between the nodes. |
| [''admin.listen''](#admin), [''admin.token_file''](#admin), [''admin.tls.cert_file''](#admin), [''admin.tls.key_file''](#admin) | The port for commands, metrics and the status page, and its protection. |
| [''scram.key_file''](#scram) | The key that encrypts the passwords of SCRAM users. |
| [''topics.adopt''](#topics) | Whether the cluster takes over the topics that the broker already has. |
| [''backup.to''](#backup), [''backup.key_file''](#backup) | Where the backup is stored, and its encryption key. **There is no backup until you set ''backup.to''**, for example with ''lockstep init --set''. |

## All settings

`

// TestSettingsPage generates the page of settings from reference.yaml.
func TestSettingsPage(t *testing.T) {
	raw, err := os.ReadFile("reference.yaml")
	var doc yaml.Node
	if err != nil || yaml.Unmarshal(raw, &doc) != nil {
		t.Fatal("reference.yaml cannot be read: ", err)
	}
	page := "# Settings\n\n<!-- make docs writes this page from configs/reference.yaml. -->\n"
	page += strings.ReplaceAll(commonSettings, "''", "`") + prose(doc.HeadComment) + "\n"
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

var namedPage = regexp.MustCompile(`docs/([\w/-]+\.md(?:#[\w-]+)?)`)

// prose joins the lines of a comment, and links the pages that it names.
func prose(comment string) string {
	var paragraphs []string
	for p := range strings.SplitSeq(comment, "\n#\n") {
		paragraphs = append(paragraphs, strings.Join(strings.Fields(strings.ReplaceAll("\n"+p, "\n#", " ")), " "))
	}
	text := strings.NewReplacer("<", "&lt;", "*", `\*`).Replace(strings.Join(paragraphs, "\n\n"))
	return namedPage.ReplaceAllString(text, "[$1](../$1)")
}
