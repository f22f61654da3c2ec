package setup

import (
	"context"
	"io"
	"os"
	"strings"
	"testing"
)

func TestPrivateListenerOfAMachineStaysPrivate(t *testing.T) {
	for file, want := range map[string]string{
		"listeners=PLAINTEXT://localhost:9092":     "://kafka-2.example:9092 T:cluster",
		"log.dirs=/a\nhost.name=localhost\nport=9": "://kafka-2.example:9 T:cluster",
		"listeners=PLAINTEXT://10.1.1.1:9092":      "://kafka-2.example:9092 ://kafka-2.example:9092 T:cluster T:" + strings.Join(privateNetworks, " T:"),
		"listeners=PLAINTEXT://:9092":              "://kafka-2.example:9092",
	} {
		if got := newSite(t, file).create().access(2); got != want {
			t.Errorf("%s: node 2 has %q, want %q", file, got, want)
		}
	}
	s := newSite(t, "listeners=PLAINTEXT://localhost:9092")
	s.Listeners = []string{"plaintext"}
	if got := s.create().access(2); got != "://kafka-2.example:9092" {
		t.Errorf("--listeners does not open it: %q", got)
	}
}

func TestPrivateListenerIsNotPublishedWhereDockerHidesClients(t *testing.T) {
	const rootless = "Debian GNU/Linux 12 (bookworm) [name=seccomp,profile=builtin name=rootless name=cgroupns]"
	for name, c := range map[string]struct {
		info      string
		listeners []string
		want      string
	}{
		"rootless":         {rootless, nil, `"PLAINTEXT" is private and needs no login`},
		"Docker Desktop":   {"Docker Desktop [name=seccomp,profile=unconfined]", nil, `"PLAINTEXT" is private and needs no login`},
		"as root":          {"Ubuntu 24.04 LTS [name=apparmor name=cgroupns]", nil, "stays private"},
		"named on purpose": {rootless, []string{"plaintext", "HOST"}, "only a firewall"},
	} {
		s := newComposeSite(t, shopCompose)
		s.Listeners = c.listeners
		raw := must(os.ReadFile(s.Source.File))
		engine := func(_ context.Context, _ io.Reader, args ...string) ([]byte, error) {
			if args[0] == "info" {
				return []byte(c.info), nil
			}
			return nil, nil
		}
		b := must(readContainer(t.Context(), Source{File: s.Source.File, Engine: engine}, raw))
		said, err := Create(*s.Options, b)
		if err != nil {
			said = err.Error()
		}
		if !strings.Contains(strings.Join(strings.Fields(said), " "), c.want) {
			t.Errorf("%s: init does not say %q: %s", name, c.want, said)
		}
	}
}
