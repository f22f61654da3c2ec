//go:build e2e

package compat

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// compatClient is one client library at one version, behind a program of
// ./compat.
type compatClient struct {
	name    string
	version string
	command []string // of the program, without its feature
	env     []string
	silent  bool // its acknowledgements are not printed record by record
	grouped bool // it reads in groups only, and may read again after a rebalance
	repeats bool // without idempotence it sends a whole request again when one partition of it failed
}

func (cl *compatClient) id() string { return cl.name + "-" + cl.version }

// setUpClients makes every client ready to run. A run time that is missing is
// an error that says what to install: no client is ever left out silently.
func setUpClients(t *testing.T, dir string) []*compatClient {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	defer cancel()
	var all []*compatClient
	var problems error
	for _, setUp := range []func(context.Context, *testing.T, string) ([]*compatClient, error){
		javaClients, goClients, pythonClients, nodeClients,
	} {
		cls, err := setUp(ctx, t, dir)
		all, problems = append(all, cls...), errors.Join(problems, err)
	}
	if problems != nil {
		t.Fatal(problems)
	}
	return all
}

// javaClients are the brokers' own release and an older one, which one program
// compiled against the older one serves.
func javaClients(ctx context.Context, t *testing.T, dir string) ([]*compatClient, error) {
	current := harness.Kafka(t)
	pom, err := filepath.Abs("compat/java/pom.xml")
	if err != nil {
		return nil, err
	}
	b, err := os.ReadFile(pom)
	if err != nil {
		return nil, err
	}
	m := regexp.MustCompile(`<kafka.version>([^<]+)</kafka.version>`).FindSubmatch(b)
	if m == nil {
		return nil, fmt.Errorf("read %s: no kafka.version in it", pom)
	}
	older := &harness.KafkaDist{Version: string(m[1]), Java: current.Java}
	libs, err := harness.Cached("java-"+older.Version, b, func(into string) error {
		older.Libs = into
		return older.FetchJars(pom)
	})
	if err != nil {
		return nil, err
	}
	classes := filepath.Join(dir, "java")
	if _, err := harness.RunTool(ctx, "javac", "-nowarn", "-d", classes, "-cp", libs+"/*", "compat/java/CompatClient.java", "compat/java/ReadLogs.java"); err != nil {
		return nil, err
	}
	var cls []*compatClient
	for _, d := range []*harness.KafkaDist{current, {Version: older.Version, Libs: libs, Java: current.Java}} {
		cls = append(cls, &compatClient{name: "Java client", version: d.Version, command: []string{
			d.Java, "-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData",
			"-Dlog4j2.configurationFile=" + current.Conf, "-Dkafka.log.file=" + filepath.Join(dir, "java-"+d.Version+".log"),
			"-cp", d.Libs + "/*:" + classes, "CompatClient",
		}})
	}
	return cls, nil
}

// goClients are the libraries of this module at the versions of go.mod, and
// kcat of this machine, which the same program runs.
func goClients(ctx context.Context, _ *testing.T, dir string) ([]*compatClient, error) {
	program := filepath.Join(dir, "goclient")
	if _, err := harness.RunTool(ctx, "go", "build", "-tags", "e2e", "-o", program, "./compat/goclient"); err != nil {
		return nil, err
	}
	out, err := harness.RunTool(ctx, "kcat", "-V")
	if err != nil {
		return nil, fmt.Errorf("%w: the librdkafka client kcat is missing (Debian, Ubuntu: apt-get install kcat)", err)
	}
	m := regexp.MustCompile(`(?s)Version (\S+).*librdkafka (\S+)`).FindStringSubmatch(out)
	if m == nil {
		return nil, fmt.Errorf("kcat -V says %q", out)
	}
	return []*compatClient{
		{name: "kcat", version: m[1] + " (librdkafka " + m[2] + ")", command: []string{program, "kcat"}, silent: true},
		{name: "sarama", version: moduleVersion("github.com/IBM/sarama"), command: []string{program, "sarama"}},
		{name: "franz-go", version: moduleVersion("github.com/twmb/franz-go"), command: []string{program, "franz"}},
	}, nil
}

func moduleVersion(path string) string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, m := range info.Deps {
			if m.Path == path {
				return strings.TrimPrefix(m.Version, "v")
			}
		}
	}
	// A test binary names only what it is linked with.
	out, err := exec.Command("go", "list", "-m", "-f", "{{.Version}}", path).Output()
	if err != nil {
		return "unknown"
	}
	return strings.TrimPrefix(strings.TrimSpace(string(out)), "v")
}

// pythonClients live in a virtual environment with the versions of
// requirements.txt.
func pythonClients(ctx context.Context, _ *testing.T, _ string) ([]*compatClient, error) {
	const file = "compat/python/requirements.txt"
	requirements, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	venvPython, err := harness.VirtualEnv(ctx, "python", file)
	if err != nil {
		return nil, err
	}
	librdkafka, err := harness.RunTool(ctx, venvPython, "-c", "import confluent_kafka; print(confluent_kafka.libversion()[0])")
	if err != nil {
		return nil, err
	}
	var cls []*compatClient
	for _, p := range []struct{ name, file string }{
		{"confluent-kafka", "confluent.py"}, {"kafka-python", "kafkapython.py"}, {"aiokafka", "aio.py"},
	} {
		m := regexp.MustCompile(`(?m)^` + p.name + `==(\S+)$`).FindSubmatch(requirements)
		if m == nil {
			return nil, fmt.Errorf("requirements.txt names no version of %s", p.name)
		}
		cl := &compatClient{name: p.name, version: string(m[1]), command: []string{venvPython, "-B", "compat/python/" + p.file}}
		if p.name == "confluent-kafka" {
			cl.version += " (librdkafka " + strings.TrimSpace(librdkafka) + ")"
		}
		cls = append(cls, cl)
	}
	return cls, nil
}

// nodeClients are installed from the lock file.
func nodeClients(ctx context.Context, _ *testing.T, _ string) ([]*compatClient, error) {
	for _, tool := range []string{"node", "npm"} {
		if _, err := exec.LookPath(tool); err != nil {
			return nil, fmt.Errorf("%w: kafkajs needs Node.js 26 and npm", err)
		}
	}
	lock, err := os.ReadFile("compat/node/package-lock.json")
	if err != nil {
		return nil, err
	}
	m := regexp.MustCompile(`"node_modules/kafkajs": \{\s*"version": "([^"]+)"`).FindSubmatch(lock)
	if m == nil {
		return nil, errors.New("package-lock.json names no version of kafkajs")
	}
	modules, err := harness.Cached("node", lock, func(into string) error {
		if err := os.MkdirAll(into, 0o755); err != nil {
			return err
		}
		for _, name := range []string{"package.json", "package-lock.json"} {
			b, err := os.ReadFile("compat/node/" + name)
			if err != nil {
				return err
			}
			if err := os.WriteFile(filepath.Join(into, name), b, 0o644); err != nil {
				return err
			}
		}
		_, err := harness.RunToolIn(ctx, into, "npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund")
		return err
	})
	if err != nil {
		return nil, err
	}
	return []*compatClient{{
		name: "kafkajs", version: string(m[1]), command: []string{"node", "compat/node/client.js"},
		env: []string{"NODE_PATH=" + filepath.Join(modules, "node_modules"), "KAFKAJS_NO_PARTITIONER_WARNING=1"}, grouped: true, repeats: true,
	}}, nil
}
