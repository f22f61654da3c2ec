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

// Move redirects the broker's clients to the nodes. Node 1 reaches the broker only through a Service that gets its selector in
// the last step, so it cannot start to replicate topics while clients still write to them directly. Every step is idempotent.
func (t *Takeover) Move(ctx context.Context) error {
	// Wait for node 1 first, so that clients' downtime does not include an image pull or volume provisioning.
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
	if !begun {
		if err := t.prescan(ctx, p); err != nil {
			return err
		}
		if err := t.await(ctx, "the restart puts no commit at risk", func(ctx context.Context) error { return t.producersHaveStopped(ctx, p) }); err != nil {
			return err
		}
		if p, begun, err = t.prepare(ctx); err != nil { // hours may have passed
			return err
		}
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
	if err := t.applyPolicy(ctx, p, []object{owner}, first); err != nil {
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
	// Existing connections keep working until the restart, so running clients do not wait for DNS.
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
	// Copy the plan to the private Service: upgrades need it, and the chart does not own the clients' Service.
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

// await retries try without a timeout, because giving up would not help clients. It logs the error whenever that changes.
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

// moveService points a Service's selector at the nodes, or clears it if the Service is headless. For the clients' Service, the
// same patch stores the plan.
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
	t.Log.Info("pointing a Service at the nodes", "service", s.Name)
	return t.API.do(ctx, http.MethodPatch, "services/"+s.Name, patch, nil)
}

// redirect points a headless Service, and the pod's DNS name in it, at the cluster IP of the nodes' Service. It writes Endpoints,
// which Kubernetes mirrors to an EndpointSlice, because some DNS servers read only Endpoints. Kubernetes may overwrite them once
// more, so the caller retries until DNS agrees.
func (t *Takeover) redirect(ctx context.Context, p plan, s movedService, nodes *service) error {
	address := object{"ip": nodes.Spec.ClusterIP}
	name := s.Name
	if p.Hostname != "" {
		address["hostname"] = p.Hostname
		name = p.Hostname + "." + s.Name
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

// cachedFor is how long clients may cache a stale DNS address, in polls of one second.
const cachedFor = 60

// restart deletes the broker's pod to close existing connections, which Service and NetworkPolicy changes leave open.
func (t *Takeover) restart(ctx context.Context, p plan) error {
	addresses, err := t.deletePods(ctx, p)
	if err != nil || t.RequirePolicy {
		return err
	}
	// Without a NetworkPolicy, the new pod must not reuse an IP address that clients may have cached.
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
	t.Log.Warn("the new pod has the old address, so it is restarted again when clients have forgotten "+
		"that address", "pod", pods[0].Metadata.Name)
	if !watch.Pause(ctx, cachedFor*t.every) {
		return ctx.Err()
	}
	_, err = t.deletePods(ctx, p)
	return err
}

// deletePods deletes the broker's current pods, waits until they are gone, and returns their addresses. They may differ from the
// pod in the plan: clients may also have connected to its replacement.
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
	if errors.Is(err, errNotFound) || err == nil && now.Metadata.UID != old.UID {
		return nil
	} else if err != nil {
		return err
	}
	if err := t.API.remove(ctx, "pods/"+old.Name, object{"preconditions": object{"uid": old.UID}}); err != nil {
		return err
	}
	return errors.New("it is stopping")
}
