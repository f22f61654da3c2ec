//go:build helm

package helm

import (
	"os"
	"strings"
	"testing"
)

// bitnami returns the values of the manual, for a Service that the release kafka does not have itself.
func bitnami(t *testing.T) string {
	t.Helper()
	values, err := os.ReadFile("takeover-bitnami.yaml")
	if err != nil {
		t.Fatal(err)
	}
	return strings.Replace(string(values), "service: kafka\n", "service: old\n", 1) + withSecret + "clusterId: of-the-old\n"
}

func TestTakeover(t *testing.T) {
	t.Parallel()
	const old = "kafka-old-broker.prod.svc.cluster.local"
	r := render(t, chart, bitnami(t))
	first := r.pods(t)[1]
	equal(t, "node 1", []any{first.Cluster.ID, first.Topics.Adopt, first.FoundsAlone(), first.Broker.BootstrapServer, first.Broker.ClientServer,
		first.Broker.SASL.Username, first.Broker.LogDirs}, "[of-the-old all true "+old+":9094 "+old+":9092 inter_broker_user []]")
	equal(t, "what node 1 reaches before the Job has run", r["Service/kafka-old-broker"].at("spec", "selector"), "null")
	equal(t, "the hooks", []object{r["Job/kafka-takeover-check"].at("metadata", "annotations", "helm.sh/hook"),
		r["Job/kafka-takeover-1"].at("metadata", "annotations")}, "[pre-install,pre-upgrade null]")
	if rules := r["Role/kafka-takeover-check"].at("rules").String(); strings.Contains(rules, "patch") {
		t.Errorf("the check may change Services: %s", rules)
	}
	pod := r["StatefulSet/kafka"].at("spec", "template").String()

	r = render(t, after(t, r), bitnami(t), "--set=replicas=3")
	pods := r.pods(t)
	equal(t, "brokers", []any{pods[1].Broker.BootstrapServer, pods[3].Broker.BootstrapServer, pods[3].Broker.SASL.Username, pods[3].Raft.Join},
		"["+old+":9094 127.0.0.1:19092  true]")
	equal(t, "before a rollback to this revision", r.steps("pre-rollback"), "not-exchanged remove add")
	equal(t, "the pod", r["StatefulSet/kafka"].at("spec", "template"), pod)
	for name := range r {
		if strings.Contains(name, "takeover") {
			t.Errorf("%s is left when the cluster has grown", name)
		}
	}

	for _, want := range []string{"[remove healthy add exchange exchange]", "[remove healthy add ]"} { // once only
		r = render(t, after(t, r), bitnami(t), "--set=replicas=3,takeover.exchanged=true")
		equal(t, "before and after the upgrade", []string{r.steps("pre-upgrade"), r.steps("post-upgrade")}, want)
	}
	first = r.pods(t)[1]
	equal(t, "node 1", []any{first.Broker.BootstrapServer, first.Broker.ClientServer, first.Broker.LogDirs}, "[127.0.0.1:19092 127.0.0.1:19094 [/var/lib/kafka/data]]")
	if now := r["StatefulSet/kafka"].at("spec", "template").String(); strings.Contains(now, "old-broker") {
		t.Errorf("the pods still know the old broker: %s", now)
	}
}

func TestTakeoverMistakes(t *testing.T) {
	t.Parallel()
	values := bitnami(t)
	alone := after(t, render(t, chart, values))
	grown := after(t, render(t, alone, values, "--set=replicas=3"))
	exchanged := after(t, render(t, grown, values, "--set=replicas=3,takeover.exchanged=true"))
	empty := after(t, render(t, chart, withSecret+"replicas: 1\nclusterId: of-the-old"))
	for _, c := range []struct{ chart, set, want string }{
		{chart, "takeover.service=kafka", "another name"},
		{chart, "takeover.service=a b", "takeover/service"},
		{chart, "replicas=3", "install with replicas=1"},
		{chart, "join=true", "without join"},
		{chart, "clusterId=", "meta.properties"},
		{chart, "internal.protocol=SASL_SSL", "with TLS cannot"},
		{chart, "config.topics.adopt=ask", "config.topics.adopt"},
		{chart, "config.broker.listeners={A://127.0.0.1:1}", "after the exchange"},
		{chart, "takeover.login.secret=", "go together"},
		{chart, "takeover.login.port=0,takeover.login.secret=,takeover.login.username=", "logs in if they do"},
		{chart, "takeover.scramUsers.secret=", "their passwords"},
		{chart, "takeover.exchanged=true", "last step"},
		{chart, "takeover.service=,takeover.checkOnly=true", "need takeover.service"},
		{empty, "replicas=1", "a cluster of its own"},
		{alone, "takeover.checkOnly=true", "would not stop"},
		{alone, "takeover.exchanged=true", "needs other brokers"},
		{alone, "takeover.exchanged=true,replicas=3", "needs other brokers"},
		{grown, "replicas=3,takeover.service=", "still has the old broker"},
		{exchanged, "replicas=3", "cannot be taken back"},
	} {
		if _, err := helm(t, values, "template", "kafka", c.chart, withImage, "--set="+c.set); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.set, err, c.want)
		}
	}
}
