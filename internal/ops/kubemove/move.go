package kubemove

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"

	"lockstep/internal/sys/watch"
)

// Move leads the broker's clients to the nodes. Node 1 reaches the broker only by a Service that
// selects nothing until the last step, so it adopts nothing while a client can still write there.
// Every step may be repeated.
func (t *Takeover) Move(ctx context.Context) error {
	// Clients are not to wait for a volume or an image.
	if err := t.await(ctx, "node 1 has started", t.nodeStarted); err != nil {
		return err
	}
	nodes, errNodes := get[service](ctx, t.API, "services/"+t.Release)
	private, err := get[service](ctx, t.API, "services/"+t.private())
	if err = errors.Join(errNodes, err); err != nil {
		return err
	}
	p, begun, err := t.prepare(ctx)
	if err != nil {
		return err
	}
	if len(private.Spec.Selector) == 0 || !begun {
		if err := t.cutOff(ctx, p, begun, &nodes, &private); err != nil {
			return err
		}
	}
	return t.setPasswords(ctx, p)
}

func (t *Takeover) cutOff(ctx context.Context, p plan, begun bool, nodes, private *service) error {
	owner := object{"apiVersion": "v1", "kind": "Service", "name": private.Metadata.Name, "uid": private.Metadata.UID}
	first := object{"podSelector": object{"matchLabels": labels{"statefulset.kubernetes.io/pod-name": t.Release + "-1"}}}
	if err := t.shut(ctx, p, []object{owner}, first); err != nil {
		if !begun {
			err = errors.Join(err, t.open(ctx, p))
		}
		return err
	}
	for _, s := range p.Services {
		if err := t.moveService(ctx, p, s, nodes); err != nil {
			return err
		}
	}
	// Open connections work on meanwhile, so running clients do not wait for DNS.
	for _, s := range p.Services {
		if s.Headless {
			if err := t.await(ctx, "the names of Service "+s.Name+" lead to the nodes", func(ctx context.Context) error { return t.redirect(ctx, p, s, nodes) }); err != nil {
				return err
			}
		}
	}
	if err := t.restart(ctx, p); err != nil {
		return err
	}
	// Upgrades need the plan, and the clients' Service is not the chart's to keep.
	noted, err := p.annotation()
	if err != nil {
		return err
	}
	t.Log.Info("letting node 1 reach the broker", "service", t.private())
	return t.API.do(ctx, http.MethodPatch, "services/"+t.private(), object{"metadata": noted, "spec": object{"selector": p.Selector}}, nil)
}

// annotation returns the metadata of a patch that stores the plan.
func (p plan) annotation() (object, error) {
	text, err := json.Marshal(p)
	return object{"annotations": labels{planKey: string(text)}}, err
}

// await has no limit: giving up would help no client. It logs what is missing whenever that changes.
func (t *Takeover) await(ctx context.Context, what string, try func(context.Context) error) error {
	for logged := ""; ; {
		err := try(ctx)
		if err == nil {
			return nil
		}
		if err.Error() != logged {
			logged = err.Error()
			t.Log.Info("waiting", "until", what, "now", logged)
		}
		if !watch.Pause(ctx, t.every) {
			return fmt.Errorf("stopped while waiting until %s: %w", what, err)
		}
	}
}

func (t *Takeover) nodeStarted(ctx context.Context) error {
	first, err := get[pod](ctx, t.API, "pods/"+t.Release+"-1")
	if all := first.Status.ContainerStatuses; err == nil && (len(all) == 0 || slices.Contains(all, struct{ Started bool }{false})) {
		return fmt.Errorf("its pod is %s; kubectl describe pod %s says more", first.Status.Phase, first.Metadata.Name)
	}
	return err
}

// moveService lets a Service select the nodes, or a headless one nothing. The clients' one gets the
// plan by the same request.
func (t *Takeover) moveService(ctx context.Context, p plan, s movedService, nodes *service) error {
	patch := object{"spec": object{"selector": nil}}
	if !s.Headless {
		selector := object{}
		for key := range s.Selector {
			selector[key] = nil
		}
		for key, value := range nodes.Spec.Selector {
			selector[key] = value
		}
		patch["spec"] = object{"selector": selector, "ports": s.Ports}
	}
	if s.Name == t.Service {
		noted, err := p.annotation()
		if err != nil {
			return err
		}
		patch["metadata"] = noted
	}
	t.Log.Info("leading a Service to the nodes", "service", s.Name)
	return t.API.do(ctx, http.MethodPatch, "services/"+s.Name, patch, nil)
}

// redirect gives a headless Service, and the pod's name in it, the address of the nodes' Service. It
// writes Endpoints, which Kubernetes mirrors as an EndpointSlice: some DNS servers read only the first.
// Kubernetes may write its own once more, so all is repeated until DNS agrees.
func (t *Takeover) redirect(ctx context.Context, p plan, s movedService, nodes *service) error {
	address, name := object{"ip": nodes.Spec.ClusterIP}, s.Name
	if p.Hostname != "" {
		address["hostname"], name = p.Hostname, p.Hostname+"."+s.Name
	}
	endpoints := object{"metadata": object{"name": s.Name, "labels": labels{"service.kubernetes.io/headless": ""}},
		"subsets": []object{{"addresses": []object{address}, "ports": []object{{"port": nodePort}}}}}
	left := labels{"kubernetes.io/service-name": s.Name, "endpointslice.kubernetes.io/managed-by": "endpointslice-controller.k8s.io"}
	if err := errors.Join(t.API.do(ctx, http.MethodPut, "endpoints/"+s.Name, endpoints, nil), t.API.remove(ctx, "endpointslices"+left.query(), nil)); err != nil {
		return err
	}
	host, _, _ := net.SplitHostPort(t.Node.Broker.BootstrapServer) // the private Service's full name
	name += strings.TrimPrefix(host, t.private()) + "."
	found, err := t.lookup(ctx, name)
	if err == nil && !slices.Equal(found, []string{nodes.Spec.ClusterIP}) {
		return fmt.Errorf("%s is %s", name, strings.Join(found, ", "))
	}
	return err
}

// cachedFor is for how many polls, a second apart, a client may keep an address that DNS no longer has.
const cachedFor = 60

// restart ends the connections that were open before: neither a Service nor a policy does that.
func (t *Takeover) restart(ctx context.Context, p plan) error {
	addresses, err := t.deletePods(ctx, p)
	if err != nil || t.RequirePolicy {
		return err
	}
	// Without a policy, a client that has kept an address must not find the new pod there.
	var pods []pod
	err = t.await(ctx, "the broker has a new pod", func(ctx context.Context) (err error) {
		if pods, err = t.runningPods(ctx, p.Selector); err == nil && (len(pods) == 0 || pods[0].Status.PodIP == "") {
			return errors.New("none runs")
		}
		return err
	})
	if err != nil || !slices.Contains(append(addresses, p.IP), pods[0].Status.PodIP) {
		return err
	}
	t.Log.Warn("the new pod has the old address, so it is restarted again when clients have forgotten that", "pod", pods[0].Metadata.Name)
	if !watch.Pause(ctx, cachedFor*t.every) {
		return ctx.Err()
	}
	_, err = t.deletePods(ctx, p)
	return err
}

// deletePods deletes the broker's pod of this moment, and returns its address when it has gone. That need
// not be the pod of the plan: one that has replaced it since may have been found by clients, too.
func (t *Takeover) deletePods(ctx context.Context, p plan) (addresses []string, err error) {
	var pods []pod
	err = t.await(ctx, "the broker's pod is known", func(ctx context.Context) (err error) {
		pods, err = list[pod](ctx, t.API, "pods"+p.Selector.query())
		return err
	})
	for _, old := range pods {
		if err != nil || old.Status.Phase == "Failed" || old.Status.Phase == "Succeeded" {
			continue
		}
		addresses = append(addresses, old.Status.PodIP)
		t.Log.Info("restarting the broker, to close its connections", "pod", old.Metadata.Name)
		err = t.await(ctx, "the broker's pod has gone", func(ctx context.Context) error { return t.deletePod(ctx, old.Metadata) })
	}
	return addresses, err
}

// deletePod returns nil once the pod has gone.
func (t *Takeover) deletePod(ctx context.Context, old metadata) error {
	now, err := get[pod](ctx, t.API, "pods/"+old.Name)
	if errors.Is(err, errGone) || err == nil && now.Metadata.UID != old.UID {
		return nil
	} else if err != nil {
		return err
	}
	if err := t.API.remove(ctx, "pods/"+old.Name, object{"preconditions": object{"uid": old.UID}}); err != nil {
		return err
	}
	return errors.New("it is stopping")
}
