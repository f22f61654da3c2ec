package brokersettings

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"lockstep/configs"
)

func pairs(text string) map[string]string {
	all := make(map[string]string)
	for word := range strings.FieldsSeq(text) {
		key, value, _ := strings.Cut(word, "=")
		all[key] = value
	}
	return all
}

func nodeWith(t *testing.T, sets string) configs.Config {
	t.Helper()
	node, err := configs.Read("", append([]string{"listeners=SSL://:9092"}, strings.Fields(sets)...), nil)
	if err != nil {
		t.Fatal(err)
	}
	return node
}

// The table grows with each release of Kafka, so the test takes its cases from there.
func TestEveryProtectionIsComparedAndRecorded(t *testing.T) {
	node := nodeWith(t, "")
	for name, e := range table {
		if !e.protects {
			continue
		}
		b := Broker{Settings: map[string]string{name: "2"}}
		if e.noWeaker != nil && e.noWeaker("2") {
			b.Settings[name] = "99999999999"
		}
		if lost := Compare(b, node); len(lost) != 1 || lost[name] == "" || b.Protections()[name] == "" {
			t.Errorf("%s: lost %v, recorded %v", name, lost, b.Protections())
		}
		if lost := Compare(b, nodeWith(t, "broker.given_up="+name)); len(lost) != 0 {
			t.Errorf("%s is given up: %v", name, lost)
		}
	}
}

func TestJavasOptionsAreProtections(t *testing.T) {
	const revocation, asks = CheckRevocation + "=true", "ssl.client_auth=required "
	for _, c := range []struct{ java, node, want string }{
		{revocation, asks, CheckRevocation},
		{revocation, asks + "ssl.crl_file=/etc/lockstep/crl.pem", ""},
		{revocation, "", ""},
		{CheckRevocation + "=false com.sun.security.enableCRLDP=true networkaddress.cache.ttl=1", asks, ""},
		{"jdk.tls.disabledAlgorithms=TLSv1.2", "", "jdk.tls.disabledAlgorithms"},
		{"jdk.tls.disabledAlgorithms=TLSv1.2", "listeners=PLAINTEXT://:9092", ""},
	} {
		b := Broker{Java: pairs(c.java)}
		lost := Compare(b, nodeWith(t, c.node))
		if got := strings.Join(slices.Sorted(maps.Keys(lost)), " "); got != c.want || got != "" && b.Protections()[got] == "" {
			t.Errorf("%+v: lost %v, recorded %v", c, lost, b.Protections())
		}
	}
}

func TestDisablingWhatNoNodeUsesIsNoProtection(t *testing.T) {
	const ofJava = "SSLv3, TLSv1, TLSv1.1, DTLSv1.0, RC4, DES, MD5withRSA, DH keySize < 1024, EC keySize < 224, 3DES_EDE_CBC, anon, NULL, ECDH, TLS_RSA_*"
	for list, isLost := range map[string]bool{ofJava: false, "MD2, MD5, RSA keySize < 1024": false, ofJava + ", TLSv1.2": true, "RSA keySize < 2048": true} {
		for _, name := range []string{"jdk.tls.disabledAlgorithms", "jdk.certpath.disabledAlgorithms"} {
			if lost := Compare(Broker{Java: map[string]string{name: list}}, nodeWith(t, "")); isLost != (len(lost) > 0) {
				t.Errorf("%s=%s: %v", name, list, lost)
			}
		}
	}
}

func TestCompare(t *testing.T) {
	const reissues = "ssl.client_auth=requested broker.client_certificates.server=localhost:1 broker.client_certificates.ca_cert_file=a"
	for _, c := range []struct{ settings, listeners, node, want string }{
		{settings: "num.io.threads=3 broker.rack=a log.retention.hours=1 ssl.client.auth=none a.plug.in=x"},
		{settings: "ssl.client.auth=Required", want: "ssl.client.auth"},
		{settings: "ssl.client.auth=requested", want: "ssl.client.auth"},
		{settings: "ssl.client.auth=requested", node: "ssl.client_auth=required"},
		{settings: "ssl.client.auth=required", node: reissues, want: "ssl.client.auth"},
		{settings: "ssl.client.auth=required listener.name.ssl.ssl.client.auth=none"},
		{settings: "listener.name.controller.ssl.client.auth=required"},
		{settings: "ssl.client.auth=required", node: "listeners=SASL_SSL://:9092"},
		{settings: "listener.name.sasl_ssl.ssl.client.auth=required", node: "listeners=SASL_SSL://:9092", want: "ssl.client.auth"},
		{settings: "listener.name.my-net.ssl.client.auth=required", node: "listeners=MY_NET://:9092 listener_security_protocol_map=MY_NET:SSL", want: "ssl.client.auth"},
		{settings: "ssl.client.auth=required ssl.cipher.suites=X security.providers=a.B", node: "listeners=PLAINTEXT://:9092"},

		// These values are for the node's own connections, unless the broker serves clients with them.
		{settings: "listener.name.ssl.ssl.client.auth=required", node: reissues},
		{settings: "listener.name.ssl.ssl.client.auth=required", listeners: "SSL://:9092", node: reissues, want: "ssl.client.auth"},
		{settings: "ssl.client.auth=required", node: "broker.security_protocol=SSL"},
		{settings: "auto.create.topics.enable=false"},
		{settings: "auto.create.topics.enable=false", listeners: "SSL://:9092", want: "auto.create.topics.enable"},

		// The broker enforces these itself, unless Lockstep's lines override them.
		{settings: "delete.topic.enable=false min.insync.replicas=2"},
		{settings: "delete.topic.enable=false min.insync.replicas=2 max.connections=5", listeners: "SSL://:9092", want: "delete.topic.enable max.connections min.insync.replicas"},
		{settings: "delete.topic.enable=false max.connections=5", listeners: "SSL://:9092", node: "topics.delete_topic_enable=false limits.max_connections=5"},

		{listeners: "SASL_SSL://:9092 PLAINTEXT://:9093", want: "listeners"},
		{listeners: "SASL_SSL://:9093", want: "listeners"},
		{listeners: "SSL://:9092", node: "listeners=PLAINTEXT://:9092", want: "listeners"},
		{listeners: "SASL_SSL://:9094 PLAINTEXT://:9091", node: "listeners=SSL://:9092,PLAINTEXT://:9091", want: "listeners"},
		{listeners: "SSL://:9095 SASL_SSL://:9093"},
		{listeners: "PLAINTEXT://:9092"},
	} {
		b := Broker{Settings: pairs(c.settings)}
		for word := range strings.FieldsSeq(c.listeners) {
			l, _ := configs.ParseListener(word)
			b.Listeners = append(b.Listeners, l)
		}
		if b.Listeners == nil {
			b.InEffect = b.Settings
		}

		lost := Compare(b, nodeWith(t, c.node))
		if got := strings.Join(slices.Sorted(maps.Keys(lost)), " "); got != c.want {
			t.Errorf("%+v: %v", c, lost)
		}
		for name := range lost {
			if b.Protections()[name] == "" {
				t.Errorf("%+v: a change of %s would not be noticed", c, name)
			}
		}
	}
}
