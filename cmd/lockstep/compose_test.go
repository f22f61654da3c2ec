package main

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/types"

	"lockstep/configs"
)

const composeFile, composeWitnessFile = "docker-compose.yml", "docker-compose.witness.yml"

// eachCompose runs a test for each compose file.
func eachCompose(t *testing.T, test func(t *testing.T, project *types.Project, brokers int)) {
	for file, brokers := range map[string]int{composeFile: 3, composeWitnessFile: 2} {
		t.Run(file, func(t *testing.T) { test(t, loadCompose(t, file), brokers) })
	}
}

// loadCompose reads a compose file, and files over it, with Compose's own library,
// as docker compose config does.
func loadCompose(t *testing.T, file string, over ...string) *types.Project {
	t.Helper()
	root := filepath.Join("..", "..")
	options, err := cli.NewProjectOptions(append([]string{filepath.Join(root, file)}, over...), cli.WithWorkingDirectory(root))
	if err != nil {
		t.Fatal(err)
	}
	project, err := options.LoadProject(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return project
}

// mounted is the file on this machine that a service sees at path.
func mounted(t *testing.T, s types.ServiceConfig, path string) string {
	t.Helper()
	for _, v := range s.Volumes {
		if v.Target == path && v.Type == types.VolumeTypeBind {
			return v.Source
		}
	}
	t.Fatalf("%s: nothing is mounted at %s", s.Name, path)
	return ""
}

// What every service must have, and what engines before 25 refuse.
func TestComposeServices(t *testing.T) { eachCompose(t, composeServices) }

func composeServices(t *testing.T, project *types.Project, brokers int) {
	if len(project.Services) != brokers+3 {
		t.Errorf("services %v, not %d brokers and three nodes", project.ServiceNames(), brokers)
	}
	for name, s := range project.Services {
		kept := slices.ContainsFunc(s.Volumes, func(v types.ServiceVolumeConfig) bool { return v.Type == types.VolumeTypeVolume && v.Source == name })
		if !kept || s.Restart != types.RestartPolicyUnlessStopped || len(s.Networks) == 0 {
			t.Errorf("%s keeps no data, is not started again, or is in no network: %+v", name, s)
		}
		if s.Logging == nil || s.Logging.Options["max-size"] == "" {
			t.Errorf("%s has no limit on its log", name)
		}
		switch h := s.HealthCheck; {
		case h == nil || len(h.Test) < 2 || h.StartPeriod == nil:
			t.Errorf("%s has no health check that gives it time to start", name)
		case h.StartInterval != nil:
			t.Errorf("%s: engines before 25 refuse start_interval", name)
		}
		for _, p := range s.Ports {
			if p.HostIP != "127.0.0.1" {
				t.Errorf("%s publishes %s to other machines", name, p.Published)
			}
		}
	}
}

// Three builds of one image would take three times as long, and the last one would win.
func TestComposeBuildsOneImage(t *testing.T) { eachCompose(t, composeBuildsOneImage) }

func composeBuildsOneImage(t *testing.T, project *types.Project, _ int) {
	var built []string
	image := project.Services["node-1"].Image
	for name, s := range project.Services {
		if s.Build != nil {
			built = append(built, name)
		}
		if strings.HasPrefix(name, "node-") && (s.Image != image || s.PullPolicy != types.PullPolicyNever) {
			t.Errorf("%s takes %s (pull_policy %q), not what node-1 builds", name, s.Image, s.PullPolicy)
		}
	}
	if len(built) != 1 || built[0] != "node-1" {
		t.Errorf("%v build an image, not node-1 alone", built)
	}
}

// The health check is a command of this binary that asks the node itself: its flags are
// right, and it finds the node's port in the file that is mounted.
func TestComposeHealthChecks(t *testing.T) { eachCompose(t, composeHealthChecks) }

func composeHealthChecks(t *testing.T, project *types.Project, brokers int) {
	for id := 1; id <= 3; id++ {
		s := project.Services["node-"+strconv.Itoa(id)]
		test := s.HealthCheck.Test
		if test[0] != "CMD" || test[1] != "lockstep" {
			t.Fatalf("%s is asked by %q, and the image has no shell", s.Name, test)
		}
		cmd, flags, err := rootCommand().Find(test[2:])
		if err == nil {
			err = cmd.ParseFlags(flags)
		}
		if ready, _ := cmd.Flags().GetBool("ready"); err != nil || !ready {
			t.Fatalf("%s is asked by %q: %v", s.Name, test, err)
		}
		cfg, err := configs.Load(mounted(t, s, textFlag(cmd, "config")), nil, nil)
		if err != nil || cfg.Node.ID != int32(id) || cfg.Node.Witness != (id > brokers) || cfg.Admin.Listen != "0.0.0.0:7501" {
			t.Errorf("%s: node %d at %s, %v", s.Name, cfg.Node.ID, cfg.Admin.Listen, err)
		}
	}
}

// The witness is the third node of the other two, and its project shares no data with three brokers.
func TestComposeWitness(t *testing.T) {
	three, project := loadCompose(t, composeFile), loadCompose(t, composeWitnessFile)
	for name, v := range project.Volumes {
		if v.Name == three.Volumes[name].Name {
			t.Errorf("both files use the volume %s", v.Name)
		}
	}
	const file = "/etc/lockstep/lockstep.yaml"
	s := project.Services["node-3"]
	witness, errWitness := configs.Load(mounted(t, s, file), nil, nil)
	first, errFirst := configs.Load(mounted(t, project.Services["node-1"], file), nil, nil)
	if err := errors.Join(errWitness, errFirst); err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(witness.Raft.Peers, first.Raft.Peers) || witness.Cluster != first.Cluster || witness.Raft.Groups != first.Raft.Groups {
		t.Errorf("the witness is of another cluster than node 1: %+v", witness)
	}
	if _, ok := s.Networks["nodes"]; !ok || len(s.Networks) != 1 || len(s.Ports) != 1 || s.Ports[0].Target != 7501 {
		t.Errorf("the witness is in the networks %v, and publishes %+v", s.Networks, s.Ports)
	}
}

// documented is the one block of that kind in docs/start/compose.md with these words.
func documented(t *testing.T, kind, words string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "..", "docs", "start", "compose.md"))
	if err != nil {
		t.Fatal(err)
	}
	var found []string
	for part := range strings.SplitSeq(string(text), "\n```"+kind+"\n") {
		if block, _, ok := strings.Cut(part, "\n```"); ok && strings.Contains(block, words) {
			found = append(found, block+"\n")
		}
	}
	if len(found) != 1 {
		t.Fatalf("docs/start/compose.md has %d blocks of %s with %q", len(found), kind, words)
	}
	return found[0]
}

// With the file that the manual shows, each node is published where it sends clients.
func TestDocumentedComposeOverride(t *testing.T) {
	over := filepath.Join(t.TempDir(), "docker-compose.override.yml")
	if err := os.WriteFile(over, []byte(documented(t, "yaml", "services:")), 0o600); err != nil {
		t.Fatal(err)
	}
	project := loadCompose(t, composeFile, over)
	for id := 1; id <= 3; id++ {
		s := project.Services["node-"+strconv.Itoa(id)]
		value := s.Environment["LOCKSTEP_ADVERTISED_LISTENERS"]
		if value == nil {
			t.Fatalf("%s advertises what it did", s.Name)
		}
		cfg, err := configs.Load(mounted(t, s, "/etc/lockstep/lockstep.yaml"), nil, []string{"LOCKSTEP_ADVERTISED_LISTENERS=" + *value})
		if err != nil {
			t.Fatal(err)
		}
		outside, inside := cfg.AdvertisedListeners[1], cfg.Listeners[1]
		if outside.Host != "kafka.example" || outside.Port == inside.Port || cfg.AdvertisedListeners[0].Host != s.Name {
			t.Errorf("%s advertises %v", s.Name, cfg.AdvertisedListeners)
		}
		if len(s.Ports) != 2 || s.Ports[0].Published != strconv.Itoa(outside.Port) || s.Ports[0].Target != uint32(inside.Port) || s.Ports[0].HostIP != "" || s.Ports[1].HostIP != "127.0.0.1" {
			t.Errorf("%s publishes %+v", s.Name, s.Ports)
		}
	}
}

// The variables that the manual gives docker run are a whole configuration.
func TestDocumentedVariables(t *testing.T) {
	variables := strings.Split(strings.TrimSpace(documented(t, "ini", "LOCKSTEP_NODE_ID")), "\n")
	cfg, err := configs.Load("", nil, variables)
	if err != nil {
		t.Fatal(err)
	}
	if notices := cfg.Notices(variables); len(notices) > 0 || len(cfg.Raft.Peers) != 3 {
		t.Errorf("%+v, peers %v", notices, cfg.Raft.Peers)
	}
}

// A node gets its own broker's log directory and no other. It keeps its user, who owns the volumes of earlier releases.
func TestComposeSharesLogDirs(t *testing.T) { eachCompose(t, composeSharesLogDirs) }

func composeSharesLogDirs(t *testing.T, project *types.Project, brokers int) {
	for id := 1; id <= 3; id++ {
		node, broker := project.Services["node-"+strconv.Itoa(id)], project.Services["kafka-"+strconv.Itoa(id)]
		var got, want []string
		for _, v := range node.Volumes {
			if strings.HasPrefix(v.Source, "kafka-") {
				got = append(got, v.String())
			}
		}
		if key := node.Environment["LOCKSTEP_RECOVERY_WRITE_SEGMENTS"]; key != nil {
			got = append(got, *key)
		}
		got = append(got, node.GroupAdd...)

		if id <= brokers {
			want = []string{broker.Name + ":" + *broker.Environment["KAFKA_LOG_DIRS"] + ":rw", "true", "0"}
		}
		if !slices.Equal(got, want) || node.User != "" {
			t.Errorf("%s has %q as the user %q, want %q", node.Name, got, node.User, want)
		}
	}
}
