package main

import (
	"regexp"
	"slices"
	"testing"

	"lockstep/configs"
	"lockstep/internal/ops/doctor"
)

func TestCopiedAdvertisedAddressIsAProblem(t *testing.T) {
	var second []configs.Listener
	c := startConfigured(t, 0, func(cfg *configs.Config) {
		switch cfg.Node.ID {
		case 2:
			second = cfg.AdvertisedListeners
		case 3:
			cfg.AdvertisedListeners = second
		}
	})
	says := regexp.MustCompile("node 3 advertises " + regexp.QuoteMeta(second[0].String()) + ", which is a listener of node 2")
	c.awaitOutput(1, statusCommand, nil, exitFailed, "NOT HEALTHY", says.String(), "clients: .*a node advertises a wrong address")
	c.awaitOutput(1, statusCommand, []string{"--wait", "1s"}, exitFailed)

	found, err := doctor.Examine(t.Context(), c.nodes[1].cfg, nil, "")
	if err != nil {
		t.Fatal(err)
	}
	if !slices.ContainsFunc(found, func(f doctor.Finding) bool { return f.Severity == doctor.Error && says.MatchString(f.What) }) {
		t.Errorf("doctor has no error for it: %+v", found)
	}

	c.stop(3)
	c.nodes[3].cfg.AdvertisedListeners = c.nodes[3].cfg.Listeners
	c.start(3)
	c.awaitOutput(1, statusCommand, nil, 0, "  healthy  ")
}
