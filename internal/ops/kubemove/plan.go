package kubemove

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"lockstep/configs"
	"lockstep/internal/adopt/brokersettings"
	"lockstep/internal/ops/kafkaconf"
	"lockstep/kafkawire"
)

// nodePort is where the chart's nodes serve clients.
const nodePort = 9092

// inventory is what Kubernetes and the broker report before the move.
type inventory struct {
	namespace  string
	pod        pod
	services   []service // all of the namespace
	policies   []policy  // all but the move's own
	clusterID  string
	settings   kafkaconf.Properties
	builtIn    kafkaconf.Properties // the settings that have their default value
	hidden     []string             // the names of the sensitive ones, which have no value
	lostQuotas brokersettings.Losses
	users      []kafkawire.User
}

// desired is what the chart's values ask for.
type desired struct {
	service, clusterID, protocol string
	port                         int // of the broker's listener for clients
	requirePolicy                bool
	login                        bool // node 1 logs in
	values                       Values
}

// plan is everything the move needs once it can no longer query the broker. It is stored on the clients' Service.
type plan struct {
	Selector labels           `json:"selector"` // of that Service, before
	Pod      string           `json:"pod"`
	IP       string           `json:"ip"`
	Hostname string           `json:"hostname,omitempty"`
	Services []movedService   `json:"services"` // the clients' one first
	Users    []kafkawire.User `json:"users,omitempty"`
	Settings oldSettings      `json:"settings"`
}

type movedService struct {
	Name     string   `json:"name"`
	Headless bool     `json:"headless,omitempty"`
	Selector labels   `json:"selector"` // before
	Ports    []object `json:"ports"`    // afterwards
}

// planner collects every obstacle, so that one attempt names them all.
type planner struct {
	*inventory
	desired   desired
	plan      plan
	listeners []kafkaconf.Listener // without the controller's
	obstacles []error
}

func (p *planner) refuse(format string, args ...any) {
	p.obstacles = append(p.obstacles, fmt.Errorf(format, args...))
}

// makePlan validates the move and returns its plan. It has no side effects.
func makePlan(s *inventory, w desired) (plan, error) {
	p := &planner{inventory: s, desired: w,
		plan: plan{Pod: s.pod.Metadata.Name, IP: s.pod.Status.PodIP, Hostname: s.pod.Spec.Hostname, Users: s.users}}
	var err error
	if p.listeners, _, err = s.settings.Listeners(); err != nil {
		return plan{}, fmt.Errorf("the broker's settings: %w", err)
	}
	if p.listenerAt(w.port) == nil {
		return plan{}, fmt.Errorf("the broker has no listener at port %d: set takeover.port to the clients' one of %s", w.port, s.settings[kafkaconf.KeyListeners])
	}
	p.checkBroker()
	p.checkPod()
	p.chooseServices()
	p.checkAdvertised()
	p.checkOwnNames()
	p.checkPolicies()
	p.checkProtections()
	p.plan.Settings = s.oldSettings(p.listenerAt(w.port), w.login)
	return p.plan, errors.Join(append(p.obstacles, p.plan.Settings.compare(w.values))...)
}

func (p *planner) listenerAt(port int) *kafkaconf.Listener {
	if i := slices.IndexFunc(p.listeners, func(l kafkaconf.Listener) bool { return l.Bound.Port == port }); i >= 0 {
		return &p.listeners[i]
	}
	return nil
}

// interBroker reports whether the broker sends its own requests to a listener.
func (p *planner) interBroker(l *kafkaconf.Listener) bool {
	return strings.EqualFold(l.Name, cmp.Or(p.settings["inter.broker.listener.name"], p.settings["security.inter.broker.protocol"], configs.ProtocolPlaintext))
}

func (p *planner) checkBroker() {
	if p.clusterID != "" && p.clusterID != p.desired.clusterID {
		p.refuse("clients would see the cluster id change: set clusterId to %s", p.clusterID)
	}
	if l := p.listenerAt(p.desired.port); configs.Encrypted(l.Protocol) {
		p.refuse("the listener %s has TLS, which the chart cannot take over: move its clients to a listener without TLS", l.Name)
	} else if l.Protocol != p.desired.protocol {
		p.refuse("clients use %s, and the nodes would expect %s: set internal.protocol to %[1]s", l.Protocol, p.desired.protocol)
	}
}

// checkPod verifies that the pod is safe to delete (it is recreated with its data), and uses no host network or port.
func (p *planner) checkPod() {
	name := p.plan.Pod
	owners := p.pod.Metadata.OwnerReferences
	if len(owners) == 0 || owners[0].Kind != "StatefulSet" && owners[0].Kind != "ReplicaSet" {
		p.refuse("pod %s must be restarted, and belongs to no StatefulSet or Deployment: run it in one, without an operator that would "+
			"undo the migration", name)
	}
	dirs := p.settings.List("log.dirs")
	if len(dirs) == 0 {
		dirs = []string{p.settings["log.dir"]}
	}
	for _, dir := range append(dirs, p.settings.List("metadata.log.dir")...) {
		if kept, onMachine := p.pod.keeps(dir); kept && onMachine && !p.pod.pinned() {
			p.refuse("pod %s must be restarted, and on another machine would lose %q, which is on a hostPath: give it nodeSelector: {%s: ITS_MACHINE}", name, dir, hostnameLabel)
		} else if !kept {
			p.refuse("pod %s must be restarted, and would lose %q, which is on no persistent volume: install an empty cluster, and copy the topics", name, dir)
		}
	}
	onMachine := p.pod.Spec.HostNetwork
	for _, c := range p.pod.Spec.Containers {
		for _, port := range c.Ports {
			onMachine = onMachine || port.HostPort != 0 && p.listenerAt(port.ContainerPort) != nil
		}
	}
	if onMachine {
		p.refuse("clients reach pod %s at its machine's address, bypassing the nodes: remove hostNetwork and hostPort", name)
	}
}

// chooseServices selects every Service that routes to the clients' listener, or gives the pod its DNS name.
func (p *planner) chooseServices() {
	for _, s := range p.services {
		if !s.Spec.Selector.selects(&p.pod) {
			continue
		}
		name := s.Metadata.Name
		clients := false
		other := ""
		for _, port := range s.Spec.Ports {
			if l := p.listenerAt(p.pod.port(port["targetPort"])); l != nil && l.Bound.Port == p.desired.port {
				clients = true
				port["targetPort"] = nodePort
			} else if l != nil {
				other = l.Name
			}
		}
		moved := movedService{Name: name, Headless: s.headless(), Selector: s.Spec.Selector, Ports: s.Spec.Ports}
		switch {
		case name == p.desired.service && !clients:
			p.refuse("Service %s does not route to port %d of the broker: correct takeover.service or takeover.port", name, p.desired.port)
		case name == p.desired.service:
			p.plan.Selector = s.Spec.Selector
			p.plan.Services = slices.Insert(p.plan.Services, 0, moved)
		case clients || s.headless() && (other != "" || name == p.pod.Spec.Subdomain):
			p.plan.Services = append(p.plan.Services, moved)
		case other != "":
			p.refuse("Service %s routes to the listener %s, bypassing the nodes: move its clients to Service %s, "+
				"and delete it", name, other, p.desired.service)
		}
	}
}

// movedName returns the moved Service that a host name belongs to, or nil.
func (p *planner) movedName(host string) *movedService {
	for i, s := range p.plan.Services {
		for _, name := range []string{s.Name, p.plan.Hostname + "." + s.Name} {
			if host == name || host == name+"."+p.namespace || strings.HasPrefix(host+".", name+"."+p.namespace+".svc.") {
				return &p.plan.Services[i]
			}
		}
	}
	return nil
}

// checkAdvertised makes sure that whatever the broker has advertised will lead to the nodes. A running client
// reconnects to that address, and not to its bootstrap server.
func (p *planner) checkAdvertised() {
	for _, l := range p.listeners {
		address := cmp.Or(l.Advertised, l.Bound)
		s := p.movedName(address.Host)
		switch {
		case l.Bound.Port != p.desired.port:
			if !p.interBroker(&l) && !kafkaconf.IsLoopback(address.Host) {
				p.refuse("the nodes do not take over the listener %s at %s: move its clients to Service %s, and remove it", l.Name, address, p.desired.service)
			}
		case s == nil:
			p.refuse("the broker advertises %s, which no Service can route to the nodes: let it advertise the name "+
				"of Service %s", address, p.desired.service)
		case s.Headless && address.Port != nodePort:
			p.refuse("the broker advertises %s, and a headless Service cannot route that port to the nodes' %d: let it advertise a Service "+
				"with a cluster address", address, nodePort)
		}
	}
}

// checkOwnNames verifies that the broker can still connect to itself once its DNS names resolve to the nodes.
func (p *planner) checkOwnNames() {
	var hosts []string
	for _, l := range p.listeners {
		if p.interBroker(&l) {
			hosts = append(hosts, l.Advertised.Host)
		}
	}
	for _, voter := range append(p.settings.List("controller.quorum.voters"), p.settings.List("controller.quorum.bootstrap.servers")...) {
		host, _, _ := net.SplitHostPort(voter[strings.Index(voter, "@")+1:]) // the broker has accepted it
		hosts = append(hosts, host)
	}
	// The pod's /etc/hosts has its full name, and its aliases.
	full := p.plan.Hostname + "." + p.pod.Spec.Subdomain + "." + p.namespace + ".svc."
	slices.Sort(hosts)
	for _, host := range slices.Compact(hosts) {
		own := strings.HasPrefix(host, full) && !strings.HasSuffix(host, ".")
		for _, alias := range p.pod.Spec.HostAliases {
			own = own || kafkaconf.IsLoopback(alias.IP) && slices.Contains(alias.Hostnames, host)
		}
		if !own && p.movedName(host) != nil {
			p.refuse("the broker reaches itself as %s, which will resolve to the nodes: give its pod hostAliases: [{ip: 127.0.0.1, "+
				"hostnames: [%[1]s]}]", host)
		}
	}
}

// checkPolicies rejects NetworkPolicies that admit clients to the pod: policies are additive, so ours cannot override them.
func (p *planner) checkPolicies() {
	for _, n := range p.policies {
		if p.desired.requirePolicy && slices.ContainsFunc(p.listeners, func(l kafkaconf.Listener) bool { return n.admits(&p.pod, l.Bound.Port) }) {
			p.refuse("NetworkPolicy %s lets clients reach pod %s, bypassing the nodes: if it admits only some clients, list them in "+
				"networkPolicy.clientsFrom; then delete it, or let it leave that pod out", n.Metadata.Name, p.plan.Pod)
		}
	}
}
