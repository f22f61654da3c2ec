package kubemove

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"lockstep/internal/ops/kafkaconf"
)

const (
	fullName = "kafka-0.headless.prod.svc.cluster.local"
	// A broker in the shape of Bitnami's chart, as the API server and the broker describe it.
	usual = `{
"Pod": {"metadata": {"name": "kafka-0", "uid": "old", "labels": {"app": "kafka"}, "ownerReferences": [{"kind": "StatefulSet"}]},
  "spec": {"hostname": "kafka-0", "subdomain": "headless", "hostAliases": [],
    "containers": [{"ports": [{"name": "client", "containerPort": 9092}, {"name": "jmx", "containerPort": 5556}],
      "volumeMounts": [{"name": "data", "mountPath": "/bitnami/kafka"}, {"name": "tmp", "mountPath": "/bitnami/kafka/tmp"}]}],
    "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}, {"name": "tmp", "emptyDir": {}}]},
  "status": {"phase": "Running", "podIP": "10.0.0.5"}},
"Services": [
  {"metadata": {"name": "headless"}, "spec": {"clusterIP": "None", "selector": {"app": "kafka"}, "ports": [{"port": 9093, "targetPort": 9093}]}},
  {"metadata": {"name": "metrics"}, "spec": {"selector": {"app": "kafka"}, "ports": [{"port": 5556, "targetPort": "jmx"}]}},
  {"metadata": {"name": "web"}, "spec": {"selector": {"app": "web"}, "ports": [{"port": 9092, "targetPort": 9092}]}},
  {"metadata": {"name": "manual"}, "spec": {"ports": [{"port": 9092, "targetPort": 9092}]}},
  {"metadata": {"name": "kafka"}, "spec": {"selector": {"app": "kafka"}, "ports": [{"port": 9092, "targetPort": "client"}]}}],
"Policies": [{"metadata": {"name": "open"}, "spec": {"podSelector": {}, "policyTypes": ["Ingress"], "ingress": [{"ports": [{"protocol": "TCP", "port": "jmx"}]}]}}],
"Settings": {"listeners": "CLIENT://:9092,INTERNAL://:9094,CONTROLLER://:9093", "log.dirs": "/bitnami/kafka/data", "log.dir": "/tmp/kafka-logs",
  "advertised.listeners": "CLIENT://` + fullName + `:9092,INTERNAL://` + fullName + `:9094",
  "listener.security.protocol.map": "CLIENT:SASL_PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT,MORE:PLAINTEXT",
  "controller.listener.names": "CONTROLLER", "inter.broker.listener.name": "INTERNAL", "controller.quorum.voters": "0@` + fullName + `:9093"}}`
)

var usualDesired = desired{service: "kafka", clusterID: "id", protocol: "SASL_PLAINTEXT", port: 9092, requirePolicy: true}

// changed returns the usual broker, with pairs of old and new text replaced.
func changed(t *testing.T, pairs ...string) *inventory {
	t.Helper()
	var all struct {
		Pod      pod
		Services []service
		Policies []policy
		Settings kafkaconf.Properties
	}
	text := usual
	for i := 0; i < len(pairs); i += 2 {
		if !strings.Contains(text, pairs[i]) {
			t.Fatalf("the broker has no %s", pairs[i])
		}
		text = strings.Replace(text, pairs[i], pairs[i+1], 1)
	}
	if err := json.Unmarshal([]byte(text), &all); err != nil {
		t.Fatal(err)
	}
	return &inventory{namespace: "prod", clusterID: "id", pod: all.Pod, services: all.Services, policies: all.Policies, settings: all.Settings}
}

func TestPlanMovesWhatLeadsToTheBroker(t *testing.T) {
	p, err := makePlan(changed(t, `"app": "web"`, `"app": "kafka"`), usualDesired)
	const want = "[{kafka false map[app:kafka] [map[port:9092 targetPort:9092]]} {headless true map[app:kafka] [map[port:9093 targetPort:9093]]} " +
		"{web false map[app:kafka] [map[port:9092 targetPort:9092]]}]"
	if got := fmt.Sprint(p.Services); err != nil || got != want {
		t.Errorf("%s, %v; want %s", got, err, want)
	}
}

func TestObstacles(t *testing.T) {
	const jmxOnly, client, internal = `[{"protocol": "TCP", "port": "jmx"}]`, "CLIENT://" + fullName + ":9092", "INTERNAL://" + fullName
	onHostPath := func(placement string) []string {
		return []string{`"persistentVolumeClaim"`, `"hostPath"`, `"hostAliases"`, placement + `, "hostAliases"`}
	}
	const affinity = `"affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [%s]}}}`
	const onA = `{"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["a"]}]}`
	for _, c := range []struct {
		want    string // empty: none
		changes []string
	}{
		{"", nil},
		{"no persistent volume", []string{`"persistentVolumeClaim"`, `"emptyDir"`}},
		{"no persistent volume", []string{"/bitnami/kafka/data", "/bitnami/kafka/data,/bitnami/kafka/tmp/more"}},
		{"no persistent volume", []string{"/bitnami/kafka/data", "/bitnami/kafka-data"}},
		{`"/tmp/kafka-logs"`, []string{`"log.dirs"`, `"unset"`}},
		{`"/tmp/meta"`, []string{`"log.dir"`, `"metadata.log.dir": "/tmp/meta", "log.dir"`}},
		{"on a hostPath", onHostPath(`"nodeName": "a", "nodeSelector": {"disk": "ssd"}`)},
		{"", onHostPath(`"nodeSelector": {"kubernetes.io/hostname": "a"}`)},
		{"", onHostPath(fmt.Sprintf(affinity, onA))},
		{"on a hostPath", onHostPath(fmt.Sprintf(affinity, onA+", {}"))},
		{"on a hostPath", onHostPath(fmt.Sprintf(affinity, onA+","+strings.Replace(onA, `"a"`, `"b"`, 1)))},
		{"on a hostPath", onHostPath(fmt.Sprintf(affinity, strings.Replace(onA, `"a"`, `"a", "b"`, 1)))},
		{"on a hostPath", onHostPath(fmt.Sprintf(affinity, strings.Replace(onA, "In", "NotIn", 1)))},
		{"no StatefulSet", []string{"StatefulSet", "StrimziPodSet"}},
		{"no StatefulSet", []string{`{"kind": "StatefulSet"}`, ""}},
		{"hostPort", []string{`"containerPort": 9092`, `"containerPort": 9092, "hostPort": 9092`}},
		{"hostNetwork", []string{`"hostAliases"`, `"hostNetwork": true, "hostAliases"`}},
		{"has TLS", []string{"CLIENT:SASL_PLAINTEXT", "CLIENT:SASL_SSL"}},
		{"set internal.protocol to PLAINTEXT", []string{"CLIENT:SASL_PLAINTEXT", "CLIENT:PLAINTEXT"}},
		{"no listener at port 9092", []string{"CLIENT://:9092", "CLIENT://:9000"}},
		{"does not route to port 9092", []string{`"targetPort": "client"`, `"targetPort": 9094`}},
		{"Service metrics routes to the listener INTERNAL", []string{`"targetPort": "jmx"`, `"targetPort": 9094`}},
		{"do not take over the listener MORE", []string{"CLIENT://:9092", "CLIENT://:9092,MORE://:9095", client, client + ",MORE://kafka.example:9095"}},
		{"advertises 10.0.0.5:9092", []string{client, "CLIENT://10.0.0.5:9092"}},
		{"advertises kafka.example:9092", []string{client, "CLIENT://kafka.example:9092"}},
		{"cannot route that port", []string{client, "CLIENT://" + fullName + ":9000"}},
		{"", []string{client, "CLIENT://kafka.prod.svc:9092"}},
		{"reaches itself as kafka,", []string{internal, "INTERNAL://kafka"}},
		{"reaches itself as kafka-0.headless,", []string{"0@" + fullName, "0@kafka-0.headless"}},
		{"", []string{internal, "INTERNAL://kafka", `"hostAliases": []`, `"hostAliases": [{"ip": "127.0.0.1", "hostnames": ["kafka"]}]`}},
		{"NetworkPolicy open", []string{jmxOnly, "[]"}},
		{"NetworkPolicy open", []string{jmxOnly, `[{"protocol": "TCP"}]`}},
		{"NetworkPolicy open", []string{jmxOnly, `[{"protocol": "TCP", "port": "client"}]`}},
		{"NetworkPolicy open", []string{jmxOnly, `[{"protocol": "TCP", "port": 9093, "endPort": 9100}]`}},
		{"", []string{jmxOnly, `[{"protocol": "UDP", "port": 9092}]`}},
		{"", []string{jmxOnly, "[]", `"podSelector": {}`, `"podSelector": {"matchExpressions": [{"key": "app", "operator": "NotIn", "values": ["kafka"]}]}`}},
		{"NetworkPolicy open", []string{jmxOnly, "[]", `"podSelector": {}`, `"podSelector": {"matchExpressions": [{"key": "app", "operator": "Exists"}]}`}},
	} {
		if _, err := makePlan(changed(t, c.changes...), usualDesired); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: %v, want %q", c.changes, err, c.want)
		}
	}
	other := usualDesired
	other.clusterID, other.requirePolicy = "other", false
	if _, err := makePlan(changed(t, jmxOnly, "[]"), other); err == nil || !strings.HasSuffix(err.Error(), "set clusterId to id") {
		t.Errorf("another cluster id, and no need for a policy: %v", err)
	}
}
