package configs

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// The sample files are valid and describe one cluster.
func TestNodeFilesAreOneCluster(t *testing.T) {
	var first Config
	for id := int32(1); id <= 3; id++ {
		c, err := Load("node"+strconv.Itoa(int(id))+".yaml", nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		if c.Node.ID != id {
			t.Errorf("node%d.yaml is of node %d", id, c.Node.ID)
		}
		if id == 1 {
			first = c
			continue
		}
		if !reflect.DeepEqual(c.Raft.Peers, first.Raft.Peers) || c.Cluster != first.Cluster || c.Raft.Groups != first.Raft.Groups {
			t.Errorf("node%d.yaml is of another cluster than node1.yaml", id)
		}
		if c.Broker.BootstrapServer == first.Broker.BootstrapServer {
			t.Errorf("node%d.yaml has the broker of node1.yaml", id)
		}
	}
}

// In the compose file every node has its own configuration file, peers and brokers have the
// configured names, and advertised ports are published on the host.
func TestComposeMatchesNodeFiles(t *testing.T) {
	text, err := os.ReadFile(filepath.Join("..", "docker-compose.yml"))
	if err != nil {
		t.Fatal(err)
	}
	var compose struct {
		Services map[string]struct {
			Networks    []string
			Ports       []string
			Volumes     []string
			Environment map[string]string
		}
	}
	if err := yaml.Unmarshal(text, &compose); err != nil {
		t.Fatal(err)
	}
	clusters, ids := map[string]bool{}, map[string]bool{}
	for n := 1; n <= 3; n++ {
		id := strconv.Itoa(n)
		c, err := Load("node"+id+".yaml", nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		peerHost, _, _ := splitAddress(c.Raft.Advertise)
		brokerHost, _, _ := splitAddress(c.Broker.BootstrapServer)
		node, broker := compose.Services[peerHost], compose.Services[brokerHost]
		if want := "./configs/node" + id + ".yaml:/etc/lockstep/lockstep.yaml:ro"; !slices.Contains(node.Volumes, want) {
			t.Errorf("service %s does not mount %s", peerHost, want)
		}
		if !slices.Contains(node.Networks, broker.Networks[0]) || len(broker.Networks) != 1 {
			t.Errorf("service %s is in the networks %v, its node in %v", brokerHost, broker.Networks, node.Networks)
		}
		if want := "PLAINTEXT://" + c.Broker.BootstrapServer; broker.Environment["KAFKA_ADVERTISED_LISTENERS"] != want {
			t.Errorf("service %s advertises %s, its node dials %s", brokerHost, broker.Environment["KAFKA_ADVERTISED_LISTENERS"], want)
		}
		external := strconv.Itoa(c.AdvertisedListeners[1].Port)
		if want := "127.0.0.1:" + external + ":" + strconv.Itoa(c.Listeners[1].Port); !slices.Contains(node.Ports, want) {
			t.Errorf("service %s publishes %v, not %s", peerHost, node.Ports, want)
		}
		clusters[broker.Environment["CLUSTER_ID"]], ids[broker.Environment["KAFKA_NODE_ID"]] = true, true
	}
	if len(clusters) != 3 || len(ids) != 3 {
		t.Errorf("the brokers share cluster ids %v or node ids %v", clusters, ids)
	}
}

// examples are the keys without a fixed default. reference.yaml has an example of each, so that it is valid.
var examples = []string{"node.id", "cluster.id", "data_dir", "listeners", "advertised_listeners", "broker.bootstrap_server", "raft.listen", "raft.advertise", "raft.peers"}

// reference.yaml explains every key and shows its default.
func TestReferenceIsComplete(t *testing.T) {
	c, err := Load("reference.yaml", nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	shown := map[string]string{}
	collectValues(readReference(t).Content[0], "", shown)
	defaults := Default()
	for _, l := range knownKeys().byPath {
		value, ok := shown[l.path]
		if !ok {
			t.Errorf("%s is not in reference.yaml", l.path)
			continue
		}
		if slices.Contains(examples, l.path) {
			continue
		}
		if err := l.setText(&c, value); err != nil {
			t.Errorf("%s: %v", l.path, err)
		}
		if got, want := formatValue(l.in(&c)), formatValue(l.in(&defaults)); got != want {
			t.Errorf("%s is %s in reference.yaml, its default is %s", l.path, got, want)
		}
	}
	if len(shown) != len(knownKeys().paths) {
		t.Errorf("reference.yaml has %d keys, Config %d", len(shown), len(knownKeys().paths))
	}
}

func collectValues(mapping *yaml.Node, prefix string, values map[string]string) {
	for i := 0; i+1 < len(mapping.Content); i += 2 {
		path, value := joinPath(prefix, mapping.Content[i].Value), mapping.Content[i+1]
		if value.Kind == yaml.MappingNode {
			collectValues(value, path, values)
			continue
		}
		values[path] = value.Value
	}
}

// reference.yaml explains every key in a sentence, and no two keys have the same variable.
func TestKeysAreExplained(t *testing.T) {
	docs, seen := map[string]string{}, map[string]bool{}
	collectDocs(readReference(t).Content[0], "", docs)
	for _, l := range knownKeys().byPath {
		if doc := docs[l.path]; len(doc) < 20 || !strings.HasSuffix(doc, ".") {
			t.Errorf("%s is explained as %q", l.path, doc)
		}
		if env := envName(l.path); seen[env] {
			t.Errorf("%s stands for two keys", env)
		} else {
			seen[env] = true
		}
	}
	if want := "Small batches are collected into one log entry up to this size, or up to max_entry_bytes if that is less."; docs["raft.batch_bytes"] != want {
		t.Errorf("raft.batch_bytes is explained as %q, not %q", docs["raft.batch_bytes"], want)
	}
	if !seen["LOCKSTEP_RAFT_BATCH_BYTES"] {
		t.Error("raft.batch_bytes has another variable")
	}
}

func readReference(t *testing.T) *yaml.Node {
	t.Helper()
	text, err := os.ReadFile("reference.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var doc yaml.Node
	if err := yaml.Unmarshal(text, &doc); err != nil {
		t.Fatal(err)
	}
	return &doc
}

func collectDocs(mapping *yaml.Node, prefix string, docs map[string]string) {
	for i := 0; i+1 < len(mapping.Content); i += 2 {
		key, value := mapping.Content[i], mapping.Content[i+1]
		path := joinPath(prefix, key.Value)
		docs[path] = commentText(key.HeadComment)
		if value.Kind == yaml.MappingNode {
			collectDocs(value, path, docs)
		}
	}
}

func commentText(comment string) string {
	var words []string
	for line := range strings.SplitSeq(comment, "\n") {
		words = append(words, strings.Fields(strings.TrimLeft(line, "# "))...)
	}
	return strings.Join(words, " ")
}

// formatValue is the inverse of setText.
func formatValue(v reflect.Value) string {
	if v.Kind() != reflect.Slice {
		return fmt.Sprint(v.Interface())
	}
	items := make([]string, v.Len())
	for i := range items {
		items[i] = fmt.Sprint(v.Index(i).Interface())
	}
	return strings.Join(items, ",")
}

// The configuration to begin with is valid.
func TestManualsConfigurationIsValid(t *testing.T) {
	text, err := os.ReadFile("../docs/start/systemd.md")
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	for block := range strings.SplitSeq(string(text), "```yaml\n") {
		yaml, _, ok := strings.Cut(block, "\n```")
		if !ok || !strings.Contains(yaml, "\ndata_dir:") {
			continue
		}
		found++
		file := filepath.Join(t.TempDir(), "node.yaml")
		if err := os.WriteFile(file, []byte(yaml+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Load(file, nil, nil); err != nil {
			t.Errorf("%v\n%s", err, yaml)
		}
	}
	if found == 0 {
		t.Error("the manual shows no configuration")
	}
}
