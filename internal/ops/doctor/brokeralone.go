package doctor

import (
	"context"
	"errors"
	"io"
	"slices"

	"lockstep/configs"
	"lockstep/internal/broker"
	"lockstep/kafkawire"
)

// ExamineBroker runs only the broker checks, before a Kubernetes broker is put behind a node. It does not run on the node's
// machine, so it skips the machine checks. users are skipped too, because the migration sets their SCRAM passwords again.
func ExamineBroker(ctx context.Context, cfg configs.Config, bc broker.Config, users []string, bars io.Writer) (found []Finding, err error) {
	own := newBrokerLists(bc)
	defer func() { err = errors.Join(err, own.close()) }()
	if old := releaseFindings(ctx, own.CheckRelease); old != nil {
		return old, nil
	}
	m := newMove(cfg, own)
	m.Profile = examineAhead(ctx, cfg, bc, own.Admin)
	if err := m.readAndSave(ctx, bc, own, nil, bars); err != nil {
		return nil, err
	}
	left := &Move{Broker: withoutUsers{own.Admin, users}, KeyFile: cfg.SCRAM.KeyFile != "", User: cfg.Broker.SASL.Username}
	checks := append(slices.DeleteFunc(moveChecks(m), func(c Check) bool { return c.Name == "SCRAM users" }),
		Check{"other SCRAM users", left.users},
		Check{"broker's settings", func(ctx context.Context) []Finding {
			return brokerSettings(ctx, own.Admin, int64(cfg.Raft.MaxEntryBytes))
		}},
		ignoredCheck(ignoredCheckName, own.Admin),
		deadLettersCheck(own.Admin),
		profileCheck(m.Profile))
	if cfg.Broker.AuthorizerHasACLs {
		checks = append(checks, hostACLCheck(own.Admin, cfg.Broker, true))
	}
	return runChecks(ctx, checks), nil
}

// withoutUsers is a broker with some users left out of the findings.
type withoutUsers struct {
	*broker.Admin
	names []string
}

func (b withoutUsers) Users(ctx context.Context) ([]kafkawire.User, error) {
	users, err := b.Admin.Users(ctx)
	return slices.DeleteFunc(users, func(u kafkawire.User) bool { return slices.Contains(b.names, u.Name) }), err
}
