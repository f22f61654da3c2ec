package leaderendpoint

import (
	"crypto/tls"
	"errors"
	"strings"
	"testing"

	"lockstep/internal/broker"
)

func TestWhichSettingsLetABrokerFollow(t *testing.T) {
	for _, c := range []struct{ setting, value, controller, refusal string }{
		{"", "", "127.0.0.1:9093", ""},
		{"listeners", "INSIDE://:9092 , controller://[::1]:19093", "[::1]:19093", ""},
		{"listeners", "INSIDE://:9092,CONTROLLER://0.0.0.0:9093", "127.0.0.1:9093", ""},
		{"listener.security.protocol.map", "INSIDE:PLAINTEXT", "127.0.0.1:9093", ""},
		{"listeners", "INSIDE://:9092", "", "no address for CONTROLLER"},
		{"process.roles", "broker", "", "not its own KRaft controller"},
		{"broker.session.timeout.ms", "60000", "", "too long"},
		{"listener.security.protocol.map", "INSIDE:PLAINTEXT,CONTROLLER:SSL", "", "CONTROLLER uses SSL"},
		{"listener.security.protocol.map", "inside:sasl_plaintext", "", "INSIDE uses SASL_PLAINTEXT"},
		{"inter.broker.listener.name", "", "", "SSL uses SSL"},
	} {
		settings := map[string]string{"process.roles": "broker, controller", "broker.session.timeout.ms": "9000",
			"listeners": "INSIDE://:9092,CONTROLLER://:9093", "controller.listener.names": "CONTROLLER",
			"inter.broker.listener.name": "INSIDE", "security.inter.broker.protocol": "SSL",
			"listener.security.protocol.map": "INSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT,SSL:SSL"}
		settings[c.setting] = c.value
		found, err := readListeners(settings)
		refusal, _ := errors.AsType[unsuitable](err)
		if found.controller != c.controller || (err == nil) != (c.refusal == "") || !strings.Contains(string(refusal), c.refusal) {
			t.Errorf("with %s=%s: %+v, %v", c.setting, c.value, found, err)
		}
	}
}

func TestOnlyABrokerOnLoopbackMayFollow(t *testing.T) {
	for address, want := range map[string]bool{"127.0.0.1:9092": true, "localhost:9092": true, "[::1]:9092": true, "10.0.0.1:9092": false, "kafka:9092": false} {
		if err := checkAccess(broker.Config{BootstrapServer: address}); (err == nil) != want {
			t.Errorf("%s: %v", address, err)
		}
	}
	if checkAccess(broker.Config{BootstrapServer: "127.0.0.1:9092", TLS: new(tls.Config)}) == nil {
		t.Error("a broker with TLS may follow")
	}
}
