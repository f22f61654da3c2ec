//go:build e2e

package releases

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// program is an installed release with the application that uses it.
type program struct {
	release
	command []string // without the bootstrap servers and the name
	env     []string
}

// installers put a release into the cache, unless it is there.
var installers = map[string]func(context.Context, *program) error{
	"librdkafka":   installLibrdkafka,
	"Java":         installJava,
	"franz-go":     goInstaller("franz.go", "github.com/twmb/franz-go"),
	"sarama":       goInstaller("sarama.go", saramaModule),
	"kafka-go":     goInstaller("kafkago.go", "github.com/segmentio/kafka-go"),
	"kafka-python": installKafkaPython,
	"aiokafka":     installAiokafka,
	"KafkaJS":      installKafkaJS,
}

// install fails the test if any release cannot be installed, so that none is left out silently.
func install(t *testing.T, releases []release) (programs []program) {
	t.Helper()
	harness.Kafka(t)
	for _, r := range releases {
		p := program{release: r}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		if err := installers[r.library](ctx, &p); err != nil {
			t.Errorf("install %s: %v", r.name(), err)
		}
		cancel()
		programs = append(programs, p)
	}
	if t.Failed() {
		t.FailNow()
	}
	return programs
}

// installLibrdkafka installs Confluent's Python binding, which bundles the librdkafka of the same number.
func installLibrdkafka(ctx context.Context, p *program) error {
	const script = "compat/python/ordinary.py"
	var err error
	if p.version == "1.9.2" { // PyPI has no wheel of it for Python 3.11
		err = installFromConda(ctx, p, script, "python=3.11", "python-confluent-kafka="+p.version, "librdkafka="+p.version)
	} else {
		err = installFromPyPI(ctx, p, script, "confluent-kafka=="+p.version)
	}
	if err != nil {
		return err
	}

	const check = "import sys, confluent_kafka; found = confluent_kafka.libversion()[0]; assert found == sys.argv[1], found"
	_, err = harness.RunTool(ctx, "env", append(p.env, p.command[0], "-c", check, p.version)...)
	return err
}

func installKafkaPython(ctx context.Context, p *program) error {
	return installFromPyPI(ctx, p, "compat/python/ordinary_kafkapython.py", "kafka-python=="+p.version)
}

func installAiokafka(ctx context.Context, p *program) error {
	packages := []string{"aiokafka==" + p.version}
	if p.version == "0.8.0" { // it takes its codecs from the kafka-python of its time
		packages = append(packages, "kafka-python==2.0.2")
	}
	return installFromPyPI(ctx, p, "compat/python/ordinary_aiokafka.py", packages...)
}

// installFromPyPI puts packages in front of those of the compatibility suite, which has their dependencies.
func installFromPyPI(ctx context.Context, p *program, script string, packages ...string) error {
	python, err := harness.OldVirtualEnv(ctx, "old-python", "compat/python/requirements.txt")
	if err != nil {
		return err
	}
	dir, err := harness.Cached(p.name(), fmt.Append(nil, filepath.Base(filepath.Dir(filepath.Dir(python))), packages), func(into string) error {
		args := []string{"-m", "pip", "install", "-q", "--disable-pip-version-check", "--no-deps", "--only-binary", ":all:", "--target", into}
		_, err := harness.RunTool(ctx, python, append(args, packages...)...)
		return err
	})
	p.command = []string{python, "-B", script}
	p.env = []string{"PYTHONPATH=" + dir}
	return err
}

func installFromConda(ctx context.Context, p *program, script string, packages ...string) error {
	python, err := harness.CondaPython(ctx, p.name(), packages...)
	p.command = []string{python, "-B", script}
	return err
}

func installJava(ctx context.Context, p *program) error {
	const pom, source = "compat/java/pom.xml", "compat/java/Ordinary.java"
	texts, err := readAll(pom, source)
	if err != nil {
		return err
	}
	libs, err := harness.Cached(p.name(), texts[0], func(into string) error {
		return (&harness.KafkaDist{Version: p.version, Libs: into}).FetchJars(pom)
	})
	if err != nil {
		return err
	}
	classes, err := harness.Cached(p.name()+"-classes", texts[1], func(into string) error {
		_, err := harness.RunTool(ctx, "javac", "-nowarn", "-d", into, "-cp", libs+"/*", source)
		return err
	})
	p.command = []string{"java", "-Xmx128m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-cp", libs + "/*:" + classes, "Ordinary"}
	return err
}

const saramaModule = "github.com/IBM/sarama"

// goInstaller builds main.go and one library's file of compat/ordinary in a module of their own.
func goInstaller(file, module string) func(context.Context, *program) error {
	return func(ctx context.Context, p *program) error {
		texts, err := readAll("compat/ordinary/main.go", "compat/ordinary/"+file)
		if err != nil {
			return err
		}
		path := module
		if module == saramaModule && p.version < "1.40" {
			path = "github.com/Shopify/sarama"
		}
		files := map[string][]byte{
			"go.mod":  fmt.Appendf(nil, "module ordinary\n\ngo 1.27.0\n\nrequire %s v%s\n", path, p.version),
			"main.go": texts[0],
			file:      bytes.ReplaceAll(texts[1], []byte(module), []byte(path)),
		}
		dir, err := harness.Cached(p.name(), bytes.Join(texts, nil), func(into string) error {
			if err := writeAll(into, files); err != nil {
				return err
			}
			_, err := harness.RunToolIn(ctx, into, "env", "CGO_ENABLED=0", "go", "build", "-mod=mod", "-trimpath", "-buildvcs=false", "-tags", "e2e")
			return err
		})
		p.command = []string{filepath.Join(dir, "ordinary")}
		return err
	}
}

func installKafkaJS(ctx context.Context, p *program) error {
	dir, err := harness.Cached(p.name(), nil, func(into string) error {
		_, err := harness.RunTool(ctx, "npm", "install", "--prefix", into, "--ignore-scripts", "--no-audit", "--no-fund", "kafkajs@"+p.version)
		return err
	})
	p.command = []string{"node", "compat/node/ordinary.js"}
	p.env = []string{"NODE_PATH=" + filepath.Join(dir, "node_modules"), "KAFKAJS_NO_PARTITIONER_WARNING=1"}
	return err
}

func readAll(paths ...string) (texts [][]byte, err error) {
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		texts = append(texts, text)
	}
	return texts, nil
}

func writeAll(dir string, files map[string][]byte) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o644); err != nil {
			return err
		}
	}
	return nil
}
