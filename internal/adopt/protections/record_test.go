package protections

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"

	"lockstep/configs"
	"lockstep/internal/adopt/brokersettings"
)

// brokerWith takes settings, options of the JVM with -D, and listeners as PROTOCOL:PORT.
func brokerWith(text string) brokersettings.Broker {
	b := brokersettings.Broker{Settings: map[string]string{}, Java: map[string]string{}}
	for word := range strings.FieldsSeq(text) {
		key, value, isSetting := strings.Cut(word, "=")
		switch option, isOption := strings.CutPrefix(key, "-D"); {
		case isOption:
			b.Java[option] = value
		case isSetting:
			b.Settings[key] = value
		default:
			protocol, digits, _ := strings.Cut(word, ":")
			port, _ := strconv.Atoi(digits)
			b.Listeners = append(b.Listeners, configs.Listener{Name: "AT" + digits, Protocol: protocol, Port: port})
		}
	}
	return b
}

// addedBy returns what the last of several starts of a broker adds. The earlier starts must add nothing.
func addedBy(t *testing.T, sets string, starts ...string) string {
	t.Helper()
	node, err := configs.Read("", append([]string{"listeners=SSL://:9092"}, strings.Fields(sets)...), nil)
	if err != nil {
		t.Fatal(err)
	}

	var v Verdict
	for _, start := range starts {
		if len(v.Added) > 0 {
			t.Errorf("before %q: %s", start, v.Added)
		}
		v = v.Next.Judge(brokerWith(start), node)
	}
	if again := v.Next.Judge(brokerWith(starts[len(starts)-1]), node); !maps.Equal(again.Added, v.Added) {
		t.Errorf("%q adds %q, and after a restart %q", starts, v.Added, again.Added)
	}
	return strings.Join(slices.Sorted(maps.Keys(v.Added)), " ")
}

func TestOnlyAStricterBrokerAddsAProtection(t *testing.T) {
	const required, requested, authorizer = "ssl.client.auth=required ", "ssl.client.auth=requested ", "authorizer.class.name=a.B "
	const two, first = "SSL:9092 SSL:9093 ", "listener.name.at9092.ssl.client.auth=required "
	for _, c := range []struct{ before, now, node, want string }{
		{before: "max.connections.per.ip=100", now: "max.connections.per.ip=500"},
		{before: "max.connections=100", now: "max.connections=200"},
		{before: "max.connections=100", now: "max.connections=50", node: "limits.max_connections=100", want: "max.connections"},
		{before: "min.insync.replicas=3", now: "min.insync.replicas=2"},
		{before: "min.insync.replicas=1", now: "min.insync.replicas=2", want: "min.insync.replicas"},
		{before: "ssl.cipher.suites=A", now: "ssl.cipher.suites=A,B"},
		{before: "SSL:9092 listener.name.at9092.ssl.cipher.suites=A", now: "SSL:9092 listener.name.at9092.ssl.cipher.suites=A,B"},
		{before: "ssl.enabled.protocols=TLSv1.2", now: "ssl.enabled.protocols=TLSv1.3", want: "ssl.enabled.protocols"},

		{before: authorizer + required, now: authorizer + requested},
		{before: required, now: required + "listener.name.controller.ssl.client.auth=none"},
		{before: requested, now: required, want: "ssl.client.auth"},
		{now: requested},
		{before: authorizer, now: authorizer + requested, want: "ssl.client.auth"},
		{before: requested, now: authorizer + requested, want: "ssl.client.auth"},
		{before: two + first, now: two + required, node: "listeners=A://:9092,B://:9093 listener_security_protocol_map=A:SSL,B:SSL", want: "ssl.client.auth"},

		{now: "-Djdk.tls.disabledAlgorithms=SSLv3"},
		{before: "-Djdk.tls.disabledAlgorithms=SSLv3", now: "-Djdk.tls.disabledAlgorithms=SSLv3,TLSv1.2", want: "jdk.tls.disabledAlgorithms"},
		{before: "-Djdk.tls.namedGroups=x25519", now: "-Djdk.tls.namedGroups=x25519,secp256r1"},
	} {
		if got := addedBy(t, c.node, c.before, c.now); got != c.want {
			t.Errorf("%+v: added %q", c, got)
		}
	}
}

func TestChangesOfListeners(t *testing.T) {
	const open = "PLAINTEXT:9092 PLAINTEXT:9091"
	for _, c := range []struct {
		starts     []string
		node, want string
	}{
		{starts: []string{open, "SASL_SSL:9094 PLAINTEXT:9091"}, want: "listeners"},
		{starts: []string{open, "PLAINTEXT:9091"}, want: "listeners"},
		{starts: []string{open, "PLAINTEXT:9091"}, node: "broker.given_up=listeners"},
		{starts: []string{open, "PLAINTEXT:9092"}},
		{starts: []string{open, open + " SASL_SSL:9094"}},
		{starts: []string{open, "PLAINTEXT:9095 PLAINTEXT:9091"}},
		{starts: []string{open, "PLAINTEXT:9095 PLAINTEXT:9091", "SSL:9095 PLAINTEXT:9091"}, want: "listeners"},
		{starts: []string{open, ""}}, // the template has got Lockstep's lines
		{starts: []string{"SASL_SSL:9092", "SSL:9092 PLAINTEXT:9091"}},
		{starts: []string{"SSL:9092", "SSL:9095"}},
		{starts: []string{"SSL:9092", "SASL_SSL:9092"}, want: "listeners"},
		{starts: []string{"SSL:9092", "SASL_PLAINTEXT:9092"}, want: "listeners"},
	} {
		if got := addedBy(t, "listeners=PLAINTEXT://:9092 "+c.node, c.starts...); got != c.want {
			t.Errorf("%+v: added %q", c, got)
		}
	}
}
