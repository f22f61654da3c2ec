package kubemove

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"lockstep/configs"
	"lockstep/internal/replica/foreigntopics"
)

// beforeTheMove returns a takeover of the usual broker, which runs here and has two topics.
func (c *cluster) beforeTheMove(t *testing.T, prepare ...func(*kfake.Cluster)) *Takeover {
	t.Helper()
	s := changed(t, "10.0.0.5", "127.0.0.1")
	k, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.ClusterID(s.clusterID), kfake.SeedTopics(1, "orders", "payments"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(k.Close)
	for _, f := range prepare {
		f(k)
	}

	k.ControlKey(kmsg.DescribeConfigs.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		k.KeepControl()
		asked := req.(*kmsg.DescribeConfigsRequest).Resources[0]
		if asked.ResourceType != kmsg.ConfigResourceTypeBroker {
			return nil, nil, false
		}

		described := kmsg.DescribeConfigsResponseResource{ResourceType: asked.ResourceType, ResourceName: asked.ResourceName}
		for name, value := range s.settings {
			described.Configs = append(described.Configs,
				kmsg.DescribeConfigsResponseResourceConfig{Name: name, Value: &value, Source: kmsg.ConfigSourceStaticBrokerConfig})
		}
		return &kmsg.DescribeConfigsResponse{Version: req.GetVersion(), Resources: []kmsg.DescribeConfigsResponseResource{described}}, nil, true
	})

	to := c.takeover(t, true)
	to.Node.Cluster.ID, to.Node.Listeners = s.clusterID, []configs.Listener{{Name: usualDesired.protocol}}
	to.Node.Broker.BootstrapServer = at("lockstep-old-broker.prod.svc.cluster.local", k.ListenAddrs()[0])
	to.Node.Broker.ClientServer = "lockstep-old-broker:9092"

	pods, podErr := json.Marshal(object{"items": []pod{s.pod}})
	services, err := json.Marshal(object{"items": s.services})
	if err := errors.Join(podErr, err); err != nil {
		t.Fatal(err)
	}
	c.pods = string(pods)
	maps.Copy(c.services, labels{"services": string(services), "networkpolicies": "{}", "kafka": `{"spec": {"selector": {"app": "kafka"}}}`})
	return to
}

func (c *cluster) clientsAreDisturbed() bool {
	return slices.ContainsFunc(c.changes, func(change string) bool { return !strings.HasPrefix(change, "DELETE networkpolicies/") })
}

func TestNodeHasThePrescanBeforeClientsAreDisturbed(t *testing.T) {
	c := &cluster{enforces: true}
	to := c.beforeTheMove(t)
	got, calls := foreigntopics.NewPrescan(nil), 0
	to.StorePrescan = func(_ context.Context, encoded []byte) error {
		if c.clientsAreDisturbed() {
			t.Errorf("the topics were read after %q", c.changes)
		}
		calls++
		if calls == 1 {
			return errors.New("the node restarts")
		}
		return got.Decode(encoded)
	}

	if err := errors.Join(to.Move(t.Context()), to.Move(t.Context())); err != nil { // the second could not reach the broker
		t.Fatal(err)
	}
	if topics := got.TopicID("the next") - 1; calls != 2 || topics != 2 || c.restarts != 1 {
		t.Errorf("%d topics were handed over in %d calls, with %q", topics, calls, c.changes)
	}
}

func TestNoMoveUntilTheNodeHasThePrescan(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	c, refused := &cluster{enforces: true}, errors.New("the token is wrong")
	to := c.beforeTheMove(t)
	to.StorePrescan = func(context.Context, []byte) error {
		cancel()
		return refused
	}

	if err := to.Move(ctx); !errors.Is(err, refused) || c.clientsAreDisturbed() {
		t.Errorf("%v, after %q", err, c.changes)
	}
}

// busyKafka43 is a broker whose producer with the transactional id ledger is in a transaction until stopped is set.
func busyKafka43(stopped *atomic.Bool) func(*kfake.Cluster) {
	return func(k *kfake.Cluster) {
		k.Control(func(req kmsg.Request) (kmsg.Response, error, bool) {
			k.KeepControl()
			switch resp := req.ResponseKind().(type) {
			case *kmsg.ApiVersionsResponse:
				resp.SupportedFeatures = []kmsg.ApiVersionsResponseSupportedFeature{{Name: "metadata.version", MaxVersion: 30}}
				kversion.V3_9_0().EachMaxKeyVersion(func(key, version int16) {
					resp.ApiKeys = append(resp.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: key, MaxVersion: version})
				})
				return resp, nil, true
			case *kmsg.ListTransactionsResponse:
				if !stopped.Load() {
					resp.TransactionStates = []kmsg.ListTransactionsResponseTransactionState{{TransactionalID: "ledger"}}
				}
				return resp, nil, true
			case *kmsg.DescribeTransactionsResponse:
				resp.TransactionStates = []kmsg.DescribeTransactionsResponseTransactionState{{TransactionalID: "ledger", State: "Ongoing"}}
				return resp, nil, true
			}
			return nil, nil, false
		})
	}
}

type writerFunc func(line string)

func (f writerFunc) Write(line []byte) (int, error) {
	f(string(line))
	return len(line), nil
}

func TestMoveWaitsForTransactionalProducersToStop(t *testing.T) {
	var stopped atomic.Bool
	c := &cluster{enforces: true}
	to := c.beforeTheMove(t, busyKafka43(&stopped))
	to.StorePrescan = func(context.Context, []byte) error { return nil }
	to.Log = hclog.New(&hclog.LoggerOptions{Output: writerFunc(func(line string) {
		if strings.Contains(line, "ledger") && !c.clientsAreDisturbed() {
			stopped.Store(true)
		}
	})})

	if err := to.Move(t.Context()); err != nil || !stopped.Load() || c.restarts != 1 {
		t.Errorf("%v, after %q; the producer was named before that: %t", err, c.changes, stopped.Load())
	}
}
