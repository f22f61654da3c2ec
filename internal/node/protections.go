package node

import (
	"context"

	"lockstep/internal/cluster/monitor"
	"lockstep/internal/kafkaconfig/synonyms"
	"lockstep/internal/sys/advice"
	"lockstep/internal/sys/finding"
)

// checkedTopicDefaults checks the broker's protections whenever its defaults are read: regularly, and after each change.
func (b *localBroker) checkedTopicDefaults(ctx context.Context) (map[string]string, error) {
	if err := b.auth.protections.Check(ctx); err != nil {
		return nil, err
	}
	defaults, err := b.TopicDefaults(ctx)
	if err == nil && b.auth.protections.State().DisablesDeletion {
		defaults[synonyms.DeletionDisabled] = "true"
	}
	return defaults, err
}

// withAddedProtections reports the broker as unusable while the node refuses its clients. The other nodes then take its leaderships
// and its floating address, and send no client here. The broker still gets all records.
func (b *localBroker) withAddedProtections(r monitor.BrokerReport) monitor.BrokerReport {
	if !r.Up || b.auth.protections == nil {
		return r
	}
	if s := b.auth.protections.State(); len(s.Added) > 0 {
		r.Up, r.Since, r.Fault = false, s.RefusesSince, finding.ProtectionAdded
		r.Error = advice.Defuse(s.Added.String())
	}
	return r
}

// Unenforced implements proxy.BrokerSettings.
func (b brokerSettings) Unenforced(settings map[string]string) string {
	return b.watch.Unenforced(settings).String()
}
