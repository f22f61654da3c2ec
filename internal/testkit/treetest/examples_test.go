package treetest

import (
	"io/fs"
	"regexp"
	"strings"
	"testing"
)

var (
	fencedBlock = regexp.MustCompile("(?s)```.*?```")
	// A setting that opens the internode port or the admin port, in YAML, as a variable or in a flag.
	insecureSetting = regexp.MustCompile(`(?im)^[^#\n]*insecure\s*[:=]\s*["']?true`)
	publishedPort   = regexp.MustCompile(`"([^"]*):(7400|7501)"`)
)

// A node refuses a port beyond loopback without TLS or a token unless it is set to be insecure, so no example may set that.
func TestNoExampleIsInsecure(t *testing.T) {
	for page, text := range pages(t) {
		for _, block := range fencedBlock.FindAllString(text, -1) {
			if line := insecureSetting.FindString(block); line != "" {
				t.Errorf("%s: give the example certificates and a token instead of %q", page, line)
			}
		}
	}

	for _, name := range []string{"configs/reference.yaml", "deploy/package/lockstep.yaml", "deploy/helm/lockstep/values.yaml"} {
		if line := insecureSetting.FindString(textOf(t, name)); line != "" {
			t.Errorf("%s has %q", name, line)
		}
	}
}

// The nodes of these projects have neither TLS nor a token, so their ports must not leave the machine.
func TestComposeKeepsInsecurePortsOnTheMachine(t *testing.T) {
	for _, name := range []string{"docker-compose.yml", "docker-compose.witness.yml", "docs/start/compose.md"} {
		ports := publishedPort.FindAllStringSubmatch(textOf(t, name), -1)
		if ports == nil {
			t.Errorf("%s publishes no admin port", name)
		}

		for _, port := range ports {
			if !strings.HasPrefix(port[1], "127.0.0.1:") {
				t.Errorf("%s publishes %s", name, port[0])
			}
		}
	}
}

func textOf(t *testing.T, name string) string {
	t.Helper()
	text, err := fs.ReadFile(root, name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
