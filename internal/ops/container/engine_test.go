package container

import (
	"archive/tar"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// fakeEngine responds as docker does for one container. deploy/compose-move-check uses the real one.
func fakeEngine(t *testing.T, config map[string]any, mounts []map[string]any, java string, files map[string]string) Engine {
	inspected, err := json.Marshal([]map[string]any{{"Id": "c1", "Name": "/shop-bus-1", "Config": config, "Mounts": mounts}})
	if err != nil {
		t.Fatal(err)
	}
	return func(_ context.Context, _ io.Reader, args ...string) ([]byte, error) {
		switch args[0] {
		case "ps":
			return []byte("c1\n"), nil
		case "inspect":
			return inspected, nil
		case "info":
			return nil, nil
		case "top":
			return []byte("PID COMMAND\n7 " + java + "\n"), nil
		}
		text, ok := files[strings.TrimPrefix(args[2], "c1:")]
		if !ok {
			return nil, errors.New("no such file")
		}
		var out bytes.Buffer
		w := tar.NewWriter(&out)
		err := w.WriteHeader(&tar.Header{Name: "file", Size: int64(len(text))})
		_, _ = io.WriteString(w, text)
		return out.Bytes(), err
	}
}

func labels(project string, files ...string) map[string]string {
	return map[string]string{labelProject: project, labelService: "bus", labelFiles: strings.Join(files, ","), labelDir: filepath.Dir(files[0])}
}

func readWith(t *testing.T, file string, e Engine) *Broker {
	t.Helper()
	raw, _ := os.ReadFile(file)
	b, err := Read(t.Context(), Source{File: file, Raw: raw, Engine: e})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// The Compose file of a custom image has no settings. They, the volumes and Kafka's script are read from the running container.
func TestCustomImageIsReadFromItsContainer(t *testing.T) {
	file := writeFiles(t, "compose.yaml", "services: {bus: {build: .}, web: {image: nginx}}")
	e := fakeEngine(t, map[string]any{"Entrypoint": []string{"/start"}, "Labels": labels("other", file)},
		[]map[string]any{{"Type": "volume", "Name": "9f3a", "Destination": "/srv", "RW": true}},
		"java -cp /k/bin/../libs/a.jar:/k/bin/../libs/b.jar -Djava.security.auth.login.config=/k/jaas kafka.Kafka /tmp/made\n8 java org.apache.zookeeper.server.quorum.QuorumPeerMain /zoo.cfg",
		map[string]string{"/tmp/made": "log.dirs=/srv/logs\nsuper.users=User:root\nssl.key.credentials=word\n", "/k/jaas": "KafkaServer {};", "/zoo.cfg": "dataDir=/tmp/zookeeper",
			"/k/bin/kafka-server-start.sh": "exec $base_dir/kafka-run-class.sh $EXTRA_ARGS kafka.Kafka \"$@\"\n"})
	b := readWith(t, file, e)
	m := migrationOf(t, b)
	text, startScript, err := b.FirstMachineCompose(m)
	jaas, _ := b.JAAS()
	if err != nil || b.Project.Name != "other" || m.Settings["super.users"] != "User:root" || len(m.Settings) != 2 || !slices.Equal(m.Storage.copiedDirs, []string{"/tmp/zookeeper"}) || jaas != "KafkaServer {};" ||
		!strings.Contains(string(startScript), `kafka.Kafka "$@" --override advertised.listeners=`) || !strings.Contains(string(text), "name: 9f3a\n    external: true") {
		t.Fatalf("%v, %+v:\n%s\n%s", err, m, text, startScript)
	}
	broker, _ := migrated(t, b)
	if !slices.Equal(broker.Command, []string{"/start"}) || broker.HostPath("/k/bin/kafka-server-start.sh") != "/starter" || !strings.Contains(b.OverrideAdvice(), "add --file") {
		t.Errorf("%+v; %s", broker, b.OverrideAdvice())
	}
}

func TestProjectIsFoundAsTheUserRunsIt(t *testing.T) {
	const bus = "services: {bus: {image: apache/kafka}}"
	file := writeFiles(t, "stack/compose.yaml", bus, ".env", "COMPOSE_PROJECT_NAME=shop\r\nCOMPOSE_FILE=stack/compose.yaml", "prod.yaml", "services: {bus: {hostname: prod}}")
	top := filepath.Dir(filepath.Dir(file))
	for _, dir := range []string{top, filepath.Dir(file), t.TempDir()} {
		t.Chdir(dir)
		b := readWith(t, file, nil)
		if script := string(b.MoveScript(migrationOf(t, b))); b.Project.Name != "shop" || b.Project.Dir != top || b.OverrideAdvice() != "" ||
			!strings.Contains(script, "env_line=COMPOSE_FILE=stack/compose.yaml:compose.lockstep.yaml\n") {
			t.Errorf("in %s: %+v\n%s", dir, b.Project, script)
		}
	}
	prod := filepath.Join(top, "prod.yaml")
	if b := readWith(t, file, fakeEngine(t, map[string]any{"Labels": labels("shop", file, prod)}, nil, "", nil)); b.Hostname != "prod" || b.OverrideAdvice() == "" {
		t.Errorf("the file with which it was started is not read: %+v", b)
	}
	for name, want := range map[string]string{"compose.yaml": "compose.override.yaml", "docker-compose.yml": "docker-compose.override.yml", "own.yml": "compose.lockstep.yaml"} {
		if got := readWith(t, writeFiles(t, name, bus), nil).InstallPath(); filepath.Base(got) != want {
			t.Errorf("%s gets %s", name, got)
		}
	}
}

func TestImagesMatchDockerfileAndComposeFile(t *testing.T) {
	dockerfile, _ := os.ReadFile("../../../Dockerfile")
	for _, line := range imageLines {
		if !strings.Contains(string(dockerfile), "\n"+line+"\n") {
			t.Errorf("the Dockerfile lacks %s", line)
		}
	}
	if compose, _ := os.ReadFile("../../../docker-compose.yml"); !strings.Contains(string(compose), "image: "+DefaultImage) {
		t.Errorf("docker-compose.yml does not have %s", DefaultImage)
	}
}
