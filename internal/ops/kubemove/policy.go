package kubemove

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"

	"lockstep/internal/sys/watch"
)

// Kubernetes accepts a NetworkPolicy even if the network plug-in does not enforce it. Every policy here blocks the
// takeover Job (this process), so it tests enforcement by dialing the broker.

const (
	// probes is the number of successful dials after which the policy counts as not enforced.
	probes = 30
	// failedProbes in a row distinguish a policy from a lost packet.
	failedProbes = 3
)

// tryPolicy tests enforcement by briefly blocking only the Job's own pod.
func (t *Takeover) tryPolicy(ctx context.Context, p plan) (err error) {
	if !t.RequirePolicy {
		return nil
	}
	c, err := t.dial(ctx, "tcp", at(p.IP, t.Node.Broker.ClientServer))
	if err != nil {
		return fmt.Errorf("the broker's port for clients cannot be reached, so a policy cannot be tried: %w", err)
	}
	host, _, _ := net.SplitHostPort(c.LocalAddr().String())
	_ = c.Close() // nothing was sent
	own, err := netip.ParseAddr(host)
	if err != nil {
		return err
	}
	others := object{"matchExpressions": []object{{"key": "app.kubernetes.io/component", "operator": "NotIn", "values": []string{"takeover"}}}}
	all, _ := own.Prefix(0) // every address has one
	defer func() { err = errors.Join(err, t.open(ctx, p)) }()
	return t.applyPolicy(ctx, p, nil, object{"namespaceSelector": object{}, "podSelector": others},
		object{"ipBlock": object{"cidr": all.String(), "except": []string{netip.PrefixFrom(own, own.BitLen()).String()}}})
}

// applyPolicy lets only the given sources reach the broker's pod. With RequirePolicy it waits for enforcement.
func (t *Takeover) applyPolicy(ctx context.Context, p plan, owners []object, peers ...object) error {
	spec := object{"podSelector": object{"matchLabels": p.Selector}, "policyTypes": []string{"Ingress"}, "ingress": []object{{"from": peers}}}
	manifest := object{"metadata": object{"name": t.private(), "ownerReferences": owners}, "spec": spec}
	err := t.API.do(ctx, http.MethodPut, "networkpolicies/"+t.private(), manifest, nil)
	if errors.Is(err, errNotFound) {
		err = t.API.do(ctx, http.MethodPost, "networkpolicies", manifest, nil)
	}
	if err != nil || !t.RequirePolicy {
		return err
	}
	open := 0
	for failed := 0; failed < failedProbes; {
		failed++
		if t.reaches(ctx, p) {
			open++
			failed = 0
		}
		if open == probes {
			return fmt.Errorf("a NetworkPolicy does not keep other pods from pod %s: enable policies in the cluster's network plug-in, "+
				"or set takeover.requireNetworkPolicy=false if no client writes to the pod's IP address", p.Pod)
		}
		if !watch.Pause(ctx, t.every) {
			return ctx.Err()
		}
	}
	return nil
}

func (t *Takeover) reaches(ctx context.Context, p plan) bool {
	c, err := t.dial(ctx, "tcp", at(p.IP, t.Node.Broker.ClientServer))
	if err == nil {
		_ = c.Close() // nothing was sent
	}
	return err == nil
}

// open removes the policy, also when the Job is being stopped, and waits until this pod is let in again.
func (t *Takeover) open(ctx context.Context, p plan) error {
	if err := t.API.remove(context.WithoutCancel(ctx), "networkpolicies/"+t.private(), nil); err != nil {
		return err
	}
	for range probes {
		if t.reaches(ctx, p) || !watch.Pause(ctx, t.every) {
			return ctx.Err()
		}
	}
	return fmt.Errorf("pod %s is not reached again after its NetworkPolicy was removed: check that the broker runs", p.Pod)
}
