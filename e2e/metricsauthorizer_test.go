//go:build e2e

package e2e

import (
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// What only brokers with an authorizer have.
var (
	authorizerMetrics = []string{"lockstep_broker_lacks_authorizer"}
	authorizerAlerts  = []string{"LockstepBrokerLacksAuthorizer"}
)

// TestMetricsWithAnAuthorizer is the part of TestMetrics in which a broker loses its authorizer, and gets it back.
func TestMetricsWithAnAuthorizer(t *testing.T) {
	secured := []string{"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS"}
	c := harness.NewClusterWith(t, harness.ClusterOpts{Groups: 3, Prepare: func(_ *testing.T, n *harness.Node) { n.Broker.Settings = secured }})
	seen, prom := watchMetrics(t, c), startPrometheus(t, c)
	restartWith := func(settings []string) {
		b := c.Node(3).Broker
		b.Stop(t)
		b.Settings = settings
		if err := b.WriteProperties(); err != nil {
			t.Fatal(err)
		}
		b.Restart(t)
	}
	lacks := alert{name: authorizerAlerts[0]}

	restartWith(nil)
	prom.waitFiring(time.Minute, lacks)

	restartWith(secured)
	prom.waitGone(time.Minute, lacks)
	c.WaitHealthy()

	seen.stop()
	if err := seen.moved(authorizerMetrics[0]); err != nil {
		t.Error(err)
	}
}
