//go:build helm

package helm

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// bitnami returns the values of the manual's first step, for a Service that the release kafka does not have itself.
func bitnami(t *testing.T) string {
	t.Helper()
	values, err := os.ReadFile("takeover-bitnami.yaml")
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(string(values), "replicas:") {
		t.Fatal("the file has replicas, so a later use of it shrinks the cluster")
	}
	return strings.Replace(string(values), "service: kafka\n", "service: old\n", 1) + withSecret + "clusterId: of-the-old\nreplicas: 1\n"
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
	for _, file := range []string{"ca.crt", "admin.token"} { // a hook runs before their Secrets exist
		mounts := func(job string) bool { return strings.Contains(r[job].String(), `"path":"`+file+`"`) }
		equal(t, "who has "+file, []bool{mounts("Job/kafka-takeover-check"), mounts("Job/kafka-takeover-1")}, "[false true]")
	}
	pod := r["StatefulSet/kafka"].at("spec", "template").String()

	r = render(t, after(t, r), bitnami(t), "--set=replicas=3")
	pods := r.pods(t)
	equal(t, "brokers", []any{pods[1].Broker.BootstrapServer, pods[3].Broker.BootstrapServer, pods[3].Broker.SASL.Username, pods[3].Raft.Join},
		"["+old+":9094 127.0.0.1:19092  true]")
	equal(t, "before a rollback to this revision", r.steps("pre-rollback"), "not-exchanged remove add")
	equal(t, "the pod", r["StatefulSet/kafka"].at("spec", "template"), pod)
	for name := range r {
		if strings.Contains(name, "takeover") && !strings.HasSuffix(name, "-check") {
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

// A rollback runs the Job that its revision has rendered, whatever the cluster has become since.
func TestTakeoverRemovesNoMember(t *testing.T) {
	t.Parallel()
	dir := chart
	for _, set := range []string{"replicas=1", "replicas=5", "replicas=3", "replicas=3,takeover.exchanged=true", "replicas=2,takeover=null"} {
		r := render(t, dir, bitnami(t), "--set="+set)
		jobs := r["Job/kafka-pre-upgrade"].String() + r["Job/kafka-pre-rollback"].String()
		removals := strings.Count(jobs, `"--only-remove"`)
		guarded := strings.Count(jobs, `"--keep-members","--only-remove"`)

		want := removals
		if strings.HasSuffix(set, "takeover=null") {
			want = 0
		}
		if removals == 0 || guarded != want {
			t.Errorf("%s: %d of %d removals keep the members, want %d", set, guarded, removals, want)
		}
		dir = after(t, r)
	}
}

func TestEachStepComparesSettings(t *testing.T) {
	t.Parallel()
	const changes = `--set=broker.config.log\.retention\.hours=1,config.groups.offsets_retention=1h,takeover.changedSettings={num.partitions},` +
		`broker.extraEnv[0].name=KAFKA_LOG_CLEANUP_POLICY,broker.extraEnv[0].value=compact,node.extraEnv[0].name=LOCKSTEP_LIMITS_IDLE_TIMEOUT,node.extraEnv[0].value=1m`
	dir := chart
	for _, step := range [][2]string{{"replicas=1", "check"}, {"replicas=3", "settings"}, {"replicas=3,takeover.exchanged=true", "settings"}} {
		r := render(t, dir, bitnami(t), changes, "--set="+step[0])
		job := r["Job/kafka-takeover-check"]
		equal(t, "the order of the hooks", []object{r["Role/kafka-takeover-check"].at("metadata", "annotations", "helm.sh/hook-weight"),
			job.at("metadata", "annotations", "helm.sh/hook-weight"), r["Job/kafka-pre-upgrade"].at("metadata", "annotations", "helm.sh/hook-weight")}, "[-2 -1 null]")
		pod := job.at("spec", "template")
		all := fmt.Sprint(pod.at("metadata", "annotations", "lockstep/brokers"), pod.at("metadata", "annotations", "lockstep/nodes"), pod.at("spec", "containers", 0))
		for _, want := range []string{`"takeover","` + step[1], `"log.retention.hours":"1"`, `"log.cleanup.policy":"compact"`, "offsets_retention: 1h", "--changed=num.partitions", "IDLE_TIMEOUT"} {
			if !strings.Contains(all, want) {
				t.Errorf("%s: the Job lacks %s: %s", step[0], want, all)
			}
		}
		if step[0] != "replicas=3,takeover.exchanged=true" {
			equal(t, "the Job's node 1", pod.at("metadata", "annotations", "lockstep/node-1").String()+"\n", r["ConfigMap/kafka"].at("data", "node-1.yaml").String())
		}
		dir = after(t, r)
	}
	equal(t, "the Job after the exchange", render(t, dir, bitnami(t), "--set=replicas=3,takeover.exchanged=true")["Job/kafka-takeover-check"], "null")
	equal(t, "the nodes without takeover", len(render(t, dir, bitnami(t), "--set=replicas=3,takeover=null").pods(t)), "3")
}

func TestTakeoverMistakes(t *testing.T) {
	t.Parallel()
	values := bitnami(t)
	alone := after(t, render(t, chart, values))
	grown := after(t, render(t, alone, values, "--set=replicas=3"))
	exchanged := after(t, render(t, grown, values, "--set=replicas=3,takeover.exchanged=true"))
	uninstalled := after(t, release{"PersistentVolumeClaim/node-kafka-2": {map[string]any{"kind": "PersistentVolumeClaim"}}})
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
		{grown, "replicas=1", "do not repeat step 1"},
		{grown, "replicas=3,takeover.service=", "still has the old broker"},
		{exchanged, "replicas=1", "remove takeover from the values and keep replicas"},
		{exchanged, "takeover.exchanged=true", "would remove all other nodes"},
		{chart, "replicas=3,join=true,takeover.exchanged=true", "remove takeover from the values"},
		{uninstalled, "replicas=1", "the claim node-kafka-2"},
	} {
		if _, err := helm(t, values, "template", "kafka", c.chart, withImage, "--set="+c.set); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.set, err, c.want)
		}
	}
}
