//go:build e2e

package harness

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"testing"
)

// Cached returns a folder of .cache/compat that fill has filled once for this
// key. The marker beside it says that it is complete, and a lock file makes two
// runs at the same time safe.
func Cached(name string, key []byte, fill func(into string) error) (string, error) {
	sum := sha256.Sum256(key)
	root, err := filepath.Abs("../.cache/compat")
	if err != nil {
		return "", err
	}
	into := filepath.Join(root, name+"-"+hex.EncodeToString(sum[:4]))
	if err := os.MkdirAll(root, 0o755); err != nil {
		return "", err
	}
	unlock, err := LockFile(into + ".lock")
	if err != nil {
		return "", err
	}
	defer unlock()
	if _, err := os.Stat(into + ".complete"); err == nil {
		return into, nil
	}
	if err := os.RemoveAll(into); err != nil {
		return "", err
	}
	if err := fill(into); err != nil {
		return "", err
	}
	return into, os.WriteFile(into+".complete", nil, 0o644)
}

// JarsOf fetches the jars that a pom names, once. Their version is a property of it.
func JarsOf(name, file, property string) func() (*KafkaDist, error) {
	return sync.OnceValues(func() (*KafkaDist, error) {
		brokers, err := SharedDist()
		if err != nil {
			return nil, err
		}
		pom, err := filepath.Abs(file)
		if err != nil {
			return nil, err
		}
		text, err := os.ReadFile(pom)
		if err != nil {
			return nil, err
		}
		m := regexp.MustCompile(`<` + property + `>([^<]+)<`).FindSubmatch(text)
		if m == nil {
			return nil, fmt.Errorf("read %s: no %s in it", pom, property)
		}
		d := &KafkaDist{Version: string(m[1]), Java: brokers.Java, Conf: brokers.Conf}
		d.Libs, err = Cached(name, text, func(into string) error {
			d.Libs = into
			return d.FetchJars(pom)
		})
		return d, err
	})
}

// AppJars are those of Kafka Streams, Kafka Connect and MirrorMaker 2.
var AppJars = JarsOf("apps", "compat/apps/pom.xml", "kafka.version")

// VirtualEnv returns the Python of a virtual environment with the packages of
// a requirements file.
func VirtualEnv(ctx context.Context, name, requirements string) (string, error) {
	return virtualEnvOf(ctx, "python3", name, requirements)
}

// OldVirtualEnv is VirtualEnv on Python 3.11, for old releases of libraries that have no wheel for a later Python, or fail on it.
func OldVirtualEnv(ctx context.Context, name, requirements string) (string, error) {
	python, err := CondaPython(ctx, "python3.11", "python=3.11")
	if err != nil {
		return "", err
	}
	return virtualEnvOf(ctx, python, name, requirements)
}

// CondaPython returns the Python of an environment with these packages from conda-forge.
func CondaPython(ctx context.Context, name string, packages ...string) (string, error) {
	dir, err := Cached(name, fmt.Append(nil, packages), func(into string) error {
		args := []string{"create", "-qy", "-p", into, "-c", "conda-forge", "--override-channels"}
		_, err := RunTool(ctx, "micromamba", append(args, packages...)...)
		return err
	})
	return filepath.Join(dir, "bin", "python"), err
}

func virtualEnvOf(ctx context.Context, python, name, requirements string) (string, error) {
	const missing = "the Python clients need the python3 that .python-version names, with venv and pip"
	wanted, err := os.ReadFile(requirements)
	if err != nil {
		return "", err
	}
	version, err := RunTool(ctx, python, "--version")
	if err != nil {
		return "", fmt.Errorf("%w: %s", err, missing)
	}
	venv, err := Cached(name, append([]byte(version), wanted...), func(into string) error {
		if _, err := RunTool(ctx, python, "-m", "venv", into); err != nil {
			return fmt.Errorf("%w: %s", err, missing)
		}
		_, err := RunTool(ctx, filepath.Join(into, "bin", "pip"), "install", "-q", "--disable-pip-version-check",
			"--only-binary", ":all:", "-r", requirements)
		return err
	})
	return filepath.Join(venv, "bin", "python"), err
}

// KafkaWithZooKeeper returns a release before Kafka 4. Its Conf is a file for log4j 1.
func KafkaWithZooKeeper(t *testing.T, version string) *KafkaDist {
	t.Helper()
	pom, err := filepath.Abs("compat/zookeeper/pom.xml")
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(pom)
	if err != nil {
		t.Fatal(err)
	}

	d := &KafkaDist{Version: version, Java: java17(t), Conf: filepath.Join(filepath.Dir(pom), "log4j.properties")}
	d.Libs, err = Cached("zookeeper-kafka-"+version, text, func(into string) error {
		d.Libs = into
		return d.FetchJars(pom)
	})
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// java17 returns the Java for the releases with ZooKeeper. Their logins call Subject.getSubject, which fails from Java 24 on.
func java17(t *testing.T) string {
	t.Helper()
	found, _ := filepath.Glob("/usr/lib/jvm/*-17*/bin/java") // the pattern is valid
	if len(found) == 0 {
		t.Fatal("Kafka with ZooKeeper needs JDK 17 in /usr/lib/jvm (Debian 12, Ubuntu: apt-get install openjdk-17-jdk-headless)")
	}
	return found[0]
}
