package setup

import (
	"context"
	"io"
	"strings"
	"testing"

	"lockstep/internal/ops/container"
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
	for info, hides := range map[string]bool{
		" Security Options:\n  seccomp\n  rootless\n":                     true,
		"  security:\n    rootless: true\n":                               true,
		" Operating System: Docker Desktop\n":                             true,
		"  security:\n    rootless: false\n":                              false,
		"  desktop: Docker Desktop commands\n Operating System: Debian\n": false,
	} {
		s := newComposeSite(t, shopCompose)
		b := must(readContainer(t.Context(), Source{File: s.Source.File, Engine: engineWithInfo(info)}, []byte(shopCompose)))
		want := "stays private"
		if hides {
			_, err := Create(*s.Options, b)
			wantError(t, err, "--give-up allowed_clients")
			wantError(t, err, `"PLAINTEXT" at port`)
			s.GiveUp = []string{"allowed_clients"}
			want = "only a firewall"
		}
		if said := must(Create(*s.Options, b)); !strings.Contains(strings.Join(strings.Fields(said), " "), want) {
			t.Errorf("%q: init does not say %q: %s", info, want, said)
		}
	}
}

func engineWithInfo(info string) container.Engine {
	return func(_ context.Context, _ io.Reader, args ...string) ([]byte, error) {
		if args[0] == "info" {
			return []byte(info), nil
		}
		return nil, nil
	}
}
