package kubemove

import (
	"maps"
	"net/url"
	"path"
	"slices"
	"strings"
)

// The fields of Kubernetes' objects that the move reads.

type metadata struct {
	Name, UID           string
	Labels, Annotations map[string]string
	OwnerReferences     []struct{ Kind, Name string }
}

type service struct {
	Metadata metadata
	Spec     struct {
		ClusterIP string
		Selector  labels
		Ports     []object // whole, because a patch replaces the list
	}
}

func (s *service) headless() bool { return s.Spec.ClusterIP == "None" }

type container struct {
	Ports []struct {
		Name                    string
		ContainerPort, HostPort int
	}
	VolumeMounts []struct{ Name, MountPath string }
}

type volume struct {
	Name                                 string
	PersistentVolumeClaim, HostPath, NFS *struct{}
}

type pod struct {
	Metadata metadata
	Spec     struct {
		Hostname, Subdomain string
		HostNetwork         bool
		HostAliases         []struct {
			IP        string
			Hostnames []string
		}
		NodeSelector labels
		Affinity     struct {
			NodeAffinity struct {
				Required struct {
					NodeSelectorTerms []struct{ MatchExpressions, MatchFields []expression }
				} `json:"requiredDuringSchedulingIgnoredDuringExecution"`
			}
		}
		Containers []container
		Volumes    []volume
	}
	Status struct {
		Phase, PodIP      string
		ContainerStatuses []struct{ Started bool }
	}
}

// port resolves a port of a Service or a policy, which is a number or a name. 0: the pod has no such port.
func (p *pod) port(ref any) int {
	if n, ok := ref.(float64); ok {
		return int(n)
	}
	for _, c := range p.Spec.Containers {
		for _, port := range c.Ports {
			if port.Name == ref {
				return port.ContainerPort
			}
		}
	}
	return 0
}

// keeps reports whether dir is on a persistent volume in every container that mounts it, and whether that is a hostPath.
func (p *pod) keeps(dir string) (yes, onMachine bool) {
	for _, c := range p.Spec.Containers {
		at := ""
		name := ""
		for _, m := range c.VolumeMounts {
			if mount := path.Clean(m.MountPath) + "/"; strings.HasPrefix(path.Clean(dir)+"/", mount) && len(mount) > len(at) {
				at = mount
				name = m.Name
			}
		}
		if name == "" {
			continue
		}
		if yes = slices.ContainsFunc(p.Spec.Volumes, func(v volume) bool {
			return v.Name == name && (v.PersistentVolumeClaim != nil || v.HostPath != nil || v.NFS != nil)
		}); !yes {
			return false, false
		}
		onMachine = onMachine || slices.ContainsFunc(p.Spec.Volumes, func(v volume) bool { return v.Name == name && v.HostPath != nil })
	}
	return yes, onMachine
}

const hostnameLabel = "kubernetes.io/hostname"

// pinned reports whether the next pod must run on the same machine. nodeName does not tell: the scheduler sets it too.
func (p *pod) pinned() bool {
	if p.Spec.NodeSelector[hostnameLabel] != "" {
		return true
	}
	terms := p.Spec.Affinity.NodeAffinity.Required.NodeSelectorTerms
	machines := make(map[string]bool)
	for _, term := range terms { // any of them is enough for the scheduler
		all := slices.Concat(term.MatchExpressions, term.MatchFields)
		i := slices.IndexFunc(all, func(e expression) bool {
			return (e.Key == hostnameLabel || e.Key == "metadata.name") && e.Operator == "In" && len(e.Values) == 1
		})
		if i < 0 {
			return false
		}
		machines[all[i].Values[0]] = true
	}
	return len(machines) == 1
}

type labels map[string]string

// selects applies a Service's selector. An empty selector matches nothing.
func (l labels) selects(p *pod) bool { return len(l) > 0 && selector{MatchLabels: l}.selects(p) }

// query returns the labelSelector query for a list request.
func (l labels) query() string {
	var terms []string
	for _, key := range slices.Sorted(maps.Keys(l)) {
		terms = append(terms, key+"="+l[key])
	}
	return "?labelSelector=" + url.QueryEscape(strings.Join(terms, ","))
}

type expression struct {
	Key, Operator string
	Values        []string
}

type selector struct {
	MatchLabels      labels
	MatchExpressions []expression
}

func (s selector) selects(p *pod) bool {
	for key, want := range s.MatchLabels {
		if got, has := p.Metadata.Labels[key]; !has || got != want {
			return false
		}
	}
	for _, e := range s.MatchExpressions {
		value, has := p.Metadata.Labels[e.Key]
		in := has && slices.Contains(e.Values, value)
		if map[string]bool{"In": !in, "NotIn": in, "Exists": !has, "DoesNotExist": has}[e.Operator] {
			return false
		}
	}
	return true
}

type policy struct {
	Metadata metadata
	Spec     struct {
		PodSelector selector
		PolicyTypes []string
		Ingress     []struct {
			Ports []struct {
				Protocol string
				Port     any
				EndPort  int
			}
		}
	}
}

// admits reports whether the policy lets anybody reach a TCP port of the pod.
func (n *policy) admits(p *pod, port int) bool {
	if !n.Spec.PodSelector.selects(p) || !slices.Contains(n.Spec.PolicyTypes, "Ingress") {
		return false
	}
	for _, rule := range n.Spec.Ingress {
		if len(rule.Ports) == 0 {
			return true
		}
		for _, r := range rule.Ports {
			if first := p.port(r.Port); r.Protocol == "TCP" && (r.Port == nil || first <= port && port <= max(first, r.EndPort)) {
				return true
			}
		}
	}
	return false
}
