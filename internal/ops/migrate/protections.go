package migrate

import (
	"strings"

	"lockstep/internal/ops/setup"
)

// applyProtections gives the node the settings for the protections in its broker's file, and restarts it. It also starts the broker,
// which the guard may have refused.
func (m *migration) applyProtections(s setup.BrokerService) error {
	update, err := s.PlanProtections(m.GiveUp)
	if err != nil {
		return err
	}
	if update.Sets == nil {
		m.say("%q needs no change for the protections in %q.", m.ConfigFile, s.File)
	} else {
		m.say("%q gets these settings: %s", m.ConfigFile, strings.Join(update.Sets, " "))
	}
	if m.DryRun {
		return nil
	}
	if !m.Confirm("Restart the node now?") { // an earlier run may have ended before its restart
		return errDeclined
	}

	if err := update.Write(); err != nil {
		return err
	}
	if err := launch("restart", nodeUnit); err != nil {
		return err
	}
	if err := launch("start", s.Unit); err != nil {
		return err
	}
	m.say("The node restarts, and the broker starts if it was stopped. Run lockstep status --wait 10m, and then repeat this on each other machine.")
	return nil
}
