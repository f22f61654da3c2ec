package broker

import (
	"cmp"
	"context"
	"fmt"
	"maps"

	"lockstep/kafkawire"
)

// Anonymous is the principal of a connection that does not authenticate.
const Anonymous = "ANONYMOUS"

// NoLimit is a quota value so high that it never throttles.
const NoLimit = 1e15

// OwnQuotas returns the quotas that limit this client's own connections, by key. If several
// match, Kafka prefers one that names the user, then one that names the client. An empty user
// stands for Anonymous.
func (a *Admin) OwnQuotas(ctx context.Context, user string) (map[string]float64, error) {
	all, err := a.Quotas(ctx)
	if err != nil {
		return nil, err
	}
	user = cmp.Or(user, Anonymous)
	out := make(map[string]float64)
	best := make(map[string]int8)
	for q, v := range all {
		if q.UserIs == kafkawire.NameGiven && q.User != user || q.ClientIs == kafkawire.NameGiven && q.Client != ClientID {
			continue
		}
		if rank := 3*q.UserIs + q.ClientIs; rank > best[q.Key] {
			best[q.Key] = rank
			out[q.Key] = v
		}
	}
	maps.DeleteFunc(out, func(_ string, v float64) bool { return v >= NoLimit })
	return out, nil
}

// LimitsBySettings reports whether the broker's settings may give its clients quotas that Quotas does not list.
func (a *Admin) LimitsBySettings(ctx context.Context) (bool, error) {
	node, err := a.nodeID(ctx)
	if err != nil {
		return false, err
	}
	config, err := a.Settings(ctx, node)
	if err != nil {
		return false, fmt.Errorf("read the broker's settings: %w", err)
	}
	return limitsBySettings(config), nil
}

func limitsBySettings(config map[string]string) bool {
	const unlimited = "9223372036854775807"
	for _, name := range []string{"quota.consumer.default", "quota.producer.default"} { // only Kafka 2 has these
		if cmp.Or(config[name], unlimited) != unlimited {
			return true
		}
	}
	return config["client.quota.callback.class"] != ""
}
