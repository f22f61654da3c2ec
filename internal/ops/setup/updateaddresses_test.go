package setup

import (
	"testing"

	"lockstep/internal/ops/container"
)

func TestUpdateKeepsOnlyAnAddressThatTheNodeCanGet(t *testing.T) {
	const text = "services: {a: {image: apache/kafka, networks: {n: {ipv4_address: 172.20.0.2}}}}\n" +
		"networks: {n: {ipam: {config: [{subnet: 172.20.0.0/24}]}}}"

	for want, release := range map[string][]string{
		"172.21.0.254": {"172.20.", "172.21."},
		"172.20.0.253": {"172.20.0.2", "172.20.0.254"},
		"":             {"ipv4_address: 172.20.0.2", "", "ipam: {config: [{subnet: 172.20.0.0/24}]}", ""},
	} {
		s := newMovedSite(t, text, container.OverrideFile)
		s.edit(s.Source.File, release...)
		s.update()

		if got := s.services()["lockstep"].Networks["n"].Ipv4Address; got != want {
			t.Errorf("after %q the node has %q, want %q", release, got, want)
		}
	}
}

func TestServiceOfAnotherProfileMayHaveThePortOfTheNode(t *testing.T) {
	s := newMovedSite(t, `services:
  a: {image: apache/kafka, ports: ["9092:9092"], profiles: [real]}
  b: {image: mock, ports: ["9092:9092"], profiles: [test]}`, container.OverrideFile)
	s.update()

	s.edit(s.Source.File, "[test]", "[test, real]")
	s.refuses("publishes port 9092")
}
