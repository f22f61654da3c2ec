package node

import (
	"context"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/sys/advice"
	"lockstep/internal/sys/finding"
)

// checkedTopicDefaults checks the broker's protections whenever its defaults are read: regularly, and after each change.
func (b *localBroker) checkedTopicDefaults(ctx context.Context) (map[string]string, error) {
	if err := b.auth.protections.Check(ctx); err != nil {
		return nil, err
	}
	return b.TopicDefaults(ctx)
}

// disablesDeletion does not need a running broker, because the guard may have stopped it for another protection.
func (b *localBroker) disablesDeletion() bool { return b.auth.protections.State().DisablesDeletion }

// withAddedProtections reports the broker as unusable while the node refuses its clients. The other nodes then take its leaderships
// and its floating address, and send no client here. A running broker still gets all records.
func (b *localBroker) withAddedProtections(r announce.BrokerReport) announce.BrokerReport {
	if b.auth.protections == nil {
		return r
	}
	if s := b.auth.protections.State(); len(s.Added) > 0 {
		if r.Up {
			r.Since = s.RefusesSince
		}
		r.Up = false
		r.Fault = finding.ProtectionAdded
		r.Error = advice.Defuse(s.Added.String())
	}
	return r
}

// Unenforced implements proxy.BrokerSettings.
func (b brokerSettings) Unenforced(settings map[string]string) string {
	return b.watch.Unenforced(settings).String()
}
