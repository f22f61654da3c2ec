package setup

import (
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
