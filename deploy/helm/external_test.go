//go:build helm

package helm

import (
	"fmt"
	"strings"
	"testing"
)

const (
	withSASL         = "\nconfig: {broker: {client_server: \"127.0.0.1:19094\"}}"
	withCertificates = "\nconfig: {ssl: {client_auth: required, ca_file: /etc/lockstep/ca.crt}}"
	withRange        = "loadBalancerSourceRanges: [192.0.2.0/24]"
)

func published(settings string) string {
	return withSecret + `external: {enabled: true, host: "kafka-{id}.example", ` + settings + "}"
}

func TestAnOpenListenerIsNotPublished(t *testing.T) {
	t.Parallel()
	for _, values := range []string{
		published(""),
		published("type: NodePort"),
		published("type: NodePort, " + withRange),
		published(`loadBalancerSourceRanges: [" "]`),
		published("annotations: {service.beta.kubernetes.io/load-balancer-source-ranges: 192.0.2.0/24}"),
		published("protocol: PLAINTEXT") + withCertificates,
		published("") + "\nconfig: {ssl: {client_auth: requested}}",
		published("") + withSASL + "\ninternal: {protocol: SASL_SSL}",
	} {
		_, err := helm(t, values, "template", "kafka", chart, withImage)
		if !strings.Contains(fmt.Sprint(err), "external.insecure") {
			t.Errorf("%s\ngot: %v", values, err)
		}
	}
}

func TestAProtectedListenerIsPublished(t *testing.T) {
	t.Parallel()
	for values, hasNodePorts := range map[string]bool{
		published("protocol: SASL_SSL") + withSASL:                       true,
		published("protocol: SASL_PLAINTEXT, type: NodePort") + withSASL: true,
		published("") + withCertificates:                                 true,
		published("insecure: true, type: NodePort"):                      true,
		published("insecure: true, " + withRange):                        true,
		published("loadBalancerSourceRanges: [0.0.0.0/0]"):               true,
		published(withRange):                                             false,
	} {
		r := render(t, chart, values)
		allocates := r["Service/kafka-1-external"].at("spec", "allocateLoadBalancerNodePorts").String() != "false"
		if allocates != hasNodePorts {
			t.Errorf("%s\nnode ports are allocated: %t", values, allocates)
		}

		for name, o := range r {
			if !strings.HasPrefix(name, "Service/") || !strings.HasSuffix(name, "-external") {
				continue
			}
			for _, port := range o.at("spec", "ports").items() {
				equal(t, "a published port of "+name, port.at("targetPort"), "external")
			}
		}
	}
}
