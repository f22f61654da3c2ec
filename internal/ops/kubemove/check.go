package kubemove

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/configs"
	"lockstep/internal/adopt/brokersettings"
	"lockstep/internal/adopt/ignored"
	"lockstep/internal/broker"
	"lockstep/internal/node"
	"lockstep/internal/ops/doctor"
)

// Takeover migrates the clients of an existing broker to node 1 of a Helm release.
type Takeover struct {
	API     *API
	Release string
	Service string         // by which clients find the broker
	Node    configs.Config // of node 1
	Values  Values
	// Passwords are those of the broker's SCRAM users, by name.
	Passwords     map[string]string
	RequirePolicy bool
	Log           hclog.Logger
	// StorePrescan gives node 1 what was read of the broker.
	StorePrescan func(ctx context.Context, encoded []byte) error

	// Tests replace these.
	every  time.Duration // between two polls
	dial   func(ctx context.Context, network, address string) (net.Conn, error)
	lookup func(ctx context.Context, host string) ([]string, error)
}

// New sets t's poll interval, dialer and resolver to their defaults.
func New(t Takeover) *Takeover {
	t.every = time.Second
	t.dial = (&net.Dialer{Timeout: 2 * time.Second}).DialContext
	t.lookup = net.DefaultResolver.LookupHost
	return &t
}

// planKey is the annotation that stores the plan: on the clients' Service and, after the move, on the private Service too.
const planKey = "lockstep/takeover"

// private is the name of the Service through which node 1 reaches the broker, and of the NetworkPolicy that blocks others.
func (t *Takeover) private() string { return t.Release + "-old-broker" }

// Check returns doctor's findings about the broker, or an error if something else blocks the move. Clients are not affected.
func (t *Takeover) Check(ctx context.Context) ([]doctor.Finding, error) {
	p, begun, err := t.prepare(ctx)
	if err != nil {
		return nil, err
	} else if begun {
		return nil, p.Settings.compare(t.Values)
	}
	bc, err := t.asNode(p.IP)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(t.checkPasswords(ctx, p), t.tryPolicy(ctx, p)); err != nil {
		return nil, err
	}
	return doctor.ExamineBroker(ctx, t.Node, bc, slices.Collect(maps.Keys(t.Passwords)), t.Log.StandardWriter(&hclog.StandardLoggerOptions{}))
}

// CheckSettings compares the chart's values with the old broker's settings, before each upgrade until that broker is replaced.
func (t *Takeover) CheckSettings(ctx context.Context) error {
	moved := false
	for _, name := range []string{t.private(), t.Service} {
		s, err := get[service](ctx, t.API, "services/"+name)
		if err != nil && !errors.Is(err, errNotFound) {
			return err
		}
		var p plan
		if json.Unmarshal([]byte(s.Metadata.Annotations[planKey]), &p) == nil && p.Settings.Set != nil {
			return p.Settings.compare(t.Values)
		}
		moved = moved || name == t.private() && len(s.Spec.Selector) > 0
	}
	if moved {
		return fmt.Errorf("the old broker's settings are not known, because the Services %s and %s have lost the annotation %s: restore it on either", t.private(), t.Service, planKey)
	}
	return nil // the move has not begun, and will compare them itself
}

// MayRollBack rejects a rollback to a revision with the old broker once it has been replaced. Node has the current settings.
func (t *Takeover) MayRollBack() error {
	if strings.HasPrefix(t.Node.Broker.BootstrapServer, t.private()+".") {
		return nil
	}
	return errors.New(`the old broker was exchanged, and does not have the records written since then: ` +
		`use helm upgrade, after the command under "Rolling back" in docs/start/kubernetes.md`)
}

// prepare returns the plan of a move that has begun, or else makes one.
func (t *Takeover) prepare(ctx context.Context) (p plan, begun bool, err error) {
	clients, err := get[service](ctx, t.API, "services/"+t.Service)
	if errors.Is(err, errNotFound) {
		return p, false, fmt.Errorf("namespace %s has no Service %s: install the chart in the broker's namespace, and name its clients' "+
			"Service in takeover.service", t.API.Namespace, t.Service)
	} else if err != nil {
		return p, false, err
	}
	// If the Service has its original selector again, the move was reverted, and starts over.
	if json.Unmarshal([]byte(clients.Metadata.Annotations[planKey]), &p) == nil && len(p.Services) > 0 && !maps.Equal(p.Selector, clients.Spec.Selector) {
		t.Log.Info("the migration has already begun", "service", t.Service)
		return p, true, nil
	}
	if len(clients.Spec.Selector) == 0 {
		return p, false, fmt.Errorf("the Service %s has no selector: name one that selects the broker's pod in takeover.service", t.Service)
	}
	if err := t.API.remove(ctx, "networkpolicies/"+t.private(), nil); err != nil { // of an attempt that was killed
		return p, false, err
	}
	s, err := t.takeInventory(ctx, clients.Spec.Selector)
	if err != nil {
		return p, false, err
	}
	p, err = makePlan(s, desired{service: t.Service, clusterID: t.Node.Cluster.ID, protocol: t.Node.Listeners[0].SecurityProtocol(),
		port: portOf(t.Node.Broker.ClientServer), requirePolicy: t.RequirePolicy, login: t.Node.Broker.SASL.Username != "", values: t.Values})
	if err == nil {
		t.logChanges(s)
	}
	return p, false, err
}

// logChanges logs the broker settings whose effect the chart cannot preserve.
func (t *Takeover) logChanges(s *inventory) {
	listeners, _, _ := s.settings.Listeners() // the plan has checked them
	m := brokersettings.Move{Settings: s.set(), Nodes: 3}
	for _, l := range listeners {
		if l.Bound.Port == portOf(t.Node.Broker.ClientServer) {
			m.Listeners = append(m.Listeners, l.Name)
		}
	}
	v := brokersettings.Judge(m)
	for _, note := range v.Notes {
		t.Log.Warn("the effect of a setting changes", "note", note)
	}
	for _, key := range slices.Sorted(maps.Keys(v.Lines)) {
		t.Log.Warn("a limit of the old broker will apply to node 1", "setting", key, "next", "remove it from the old broker")
	}
}

// takeInventory queries Kubernetes and the broker.
func (t *Takeover) takeInventory(ctx context.Context, selector labels) (s *inventory, err error) {
	pods, err := t.runningPods(ctx, selector)
	if err != nil {
		return nil, err
	}
	if len(pods) != 1 {
		return nil, fmt.Errorf("the Service %s selects %d running pods: name one that selects a single broker in takeover.service", t.Service, len(pods))
	}
	s = &inventory{namespace: t.API.Namespace, pod: pods[0]}
	if s.services, err = list[service](ctx, t.API, "services"); err != nil {
		return nil, err
	}
	s.services = slices.DeleteFunc(s.services, func(s service) bool { return s.Metadata.Name == t.private() })
	if s.policies, err = list[policy](ctx, t.API, "networkpolicies"); err != nil {
		return nil, err
	}
	bc, err := t.asNode(s.pod.Status.PodIP)
	if err != nil {
		return nil, err
	}
	if err := s.askBroker(ctx, bc); errors.Is(err, errNotSingle) {
		return nil, err
	} else if err != nil {
		return nil, fmt.Errorf("cannot ask the broker in pod %s at %s: %w; takeover.login must name a listener without TLS, and a super user if it has SASL",
			s.pod.Metadata.Name, bc.BootstrapServer, err)
	}
	return s, nil
}

func (t *Takeover) runningPods(ctx context.Context, selector labels) ([]pod, error) {
	pods, err := list[pod](ctx, t.API, "pods"+selector.query())
	return slices.DeleteFunc(pods, func(p pod) bool { return p.Status.Phase != "Running" }), err
}

var errNotSingle = errors.New("only a cluster of one broker can be migrated")

func (inv *inventory) askBroker(ctx context.Context, bc broker.Config) (err error) {
	admin := broker.NewAdmin(bc)
	defer func() { err = errors.Join(err, admin.Close()) }()
	nodes, err := admin.Nodes(ctx)
	if err != nil {
		return err
	}
	if len(nodes) != 1 {
		return fmt.Errorf("%w: it has %d; move all partitions to one, and remove the others", errNotSingle, len(nodes))
	}
	id := slices.Collect(maps.Keys(nodes))[0]
	if inv.settings, err = admin.Settings(ctx, id); err != nil {
		return err
	}
	if inv.builtIn, err = admin.SettingsFrom(ctx, id, kmsg.ConfigSourceDefaultConfig); err != nil {
		return err
	}
	if inv.hidden, err = admin.HiddenSettings(ctx, id); err != nil {
		return err
	}
	if inv.lostQuotas, err = ignored.LostQuotas(ctx, admin); err != nil {
		return err
	}
	inv.users, _ = admin.Users(ctx) // a broker before 2.7 cannot list them, and the doctor says so
	inv.clusterID, err = admin.ClusterID(ctx)
	return err
}

// asNode returns node 1's broker connection settings, with ip as the host.
func (t *Takeover) asNode(ip string) (bc broker.Config, err error) {
	bc.BootstrapServer = at(ip, t.Node.Broker.BootstrapServer)
	_, bc.SASL, err = node.BrokerSecurity(t.Node.Broker)
	return bc, err
}

// at returns an address with another host.
func at(host, address string) string { return net.JoinHostPort(host, strconv.Itoa(portOf(address))) }

// portOf returns the port of an address that is known to be valid.
func portOf(address string) int {
	_, text, _ := net.SplitHostPort(address)
	port, _ := strconv.Atoi(text)
	return port
}
