//go:build helm

package helm

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

const everything = `
replicas: 2
witness: {enabled: true}
tls: {source: cert-manager, listenersSecret: public}
external: {enabled: true, type: NodePort, host: kafka.example, insecure: true}
networkPolicy: {adminFrom: [{namespaceSelector: {}}], clientsFrom: [{podSelector: {}}]}
podMonitor: {enabled: true, labels: {release: prometheus}}
prometheusRule: {enabled: true}
config: {recovery: {replace: auto}, topics: {max_message_bytes: 2097152}, broker: {wait_at_start: 0s}, transactions: {enabled: false}}
broker: {config: {log.retention.ms: 604800000, listener.name.a_b.scram-sha-512.x: "y: z"}}
podLabels: {team: data}
node: {extraEnv: [{name: LOCKSTEP_LOG_LEVEL, value: debug}], extraVolumeMounts: [{name: more, mountPath: /more}]}
extraVolumes: [{name: more, emptyDir: {}}]
`

func TestLint(t *testing.T) {
	t.Parallel()
	for _, values := range []string{"", everything, bitnami(t)} {
		if _, err := helm(t, values, "lint", "--strict", chart, withImage); err != nil {
			t.Error(err)
		}
	}
}

func TestDefaults(t *testing.T) {
	t.Parallel()
	r := render(t, chart, "")
	pods := r.pods(t)
	equal(t, "nodes", slices.Sorted(maps.Keys(pods)), "[1 2 3]")
	equal(t, "advertised", pods[2].AdvertisedListeners, "[INTERNAL://kafka-2."+domain+":9092]")
	equal(t, "join, rack, wait, replace", []any{pods[2].Raft.Join, pods[2].Node.Rack, pods[2].Broker.WaitAtStart, pods[2].Recovery.Replace}, "[false a 2m0s manual]")
	// Tools that only render run such a hook before the first installation, too.
	equal(t, "before an upgrade", r.steps("pre-upgrade"), "")
	// Its pods may found a cluster, so a rollback to it must add none.
	equal(t, "before a rollback", r.steps("pre-rollback"), "remove")
	if args := r["Job/kafka-pre-rollback"].at("spec", "template", "spec", "containers", 0, "args").String(); !strings.Contains(args, "--no-new") {
		t.Errorf("a rollback may add members: %s", args)
	}
	equal(t, "readiness", r["StatefulSet/kafka"].at("spec", "template", "spec", "containers", 0, "readinessProbe", "httpGet", "path"), "/readyz?strict=true&exclude=restart")
	equal(t, "time to stop", r["StatefulSet/kafka"].at("spec", "template", "spec", "terminationGracePeriodSeconds"), "330")
	equal(t, "budget", r["PodDisruptionBudget/kafka"].at("spec", "maxUnavailable"), "1")
	checkCertificate(t, r, r, "lockstep-node-15", "lockstep-node-100", "kafka-3."+domain, "kafka.prod.svc.cluster.local")

	same := render(t, after(t, r), "")
	for _, name := range []string{"Secret/kafka-tls", "Secret/kafka-keys", "ConfigMap/kafka", "StatefulSet/kafka"} {
		equal(t, name+" after an upgrade", same[name], r[name].String())
	}
	equal(t, "before an upgrade", same.steps("pre-upgrade"), "healthy")
	checkCertificate(t, render(t, after(t, r), `external: {enabled: true, host: "kafka-{id}.example", insecure: true}`), r, "kafka-3.example")
}

// checkCertificate verifies the certificate of a release with the CA of another.
func checkCertificate(t *testing.T, r, ca release, names ...string) {
	t.Helper()
	file := func(r release, key string) []byte {
		raw, err := base64.StdEncoding.DecodeString(r["Secret/kafka-tls"].at("data", key).String())
		if err != nil {
			t.Fatal(err)
		}
		return raw
	}
	pair, err := tls.X509KeyPair(file(r, "tls.crt"), file(r, "tls.key"))
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(file(ca, "ca.crt"))
	for _, name := range names {
		for _, usage := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
			if _, err := pair.Leaf.Verify(x509.VerifyOptions{DNSName: name, Roots: roots, KeyUsages: []x509.ExtKeyUsage{usage}}); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
}

func TestEverything(t *testing.T) {
	t.Parallel()
	r := render(t, chart, everything)
	pods := r.pods(t)
	equal(t, "nodes", slices.Sorted(maps.Keys(pods)), "[1 2 100]")
	equal(t, "witnesses", []bool{pods[1].Node.Witness, pods[100].Node.Witness}, "[false true]")
	two := pods[2]
	equal(t, "advertised", two.AdvertisedListeners[1], "EXTERNAL://kafka.example:30092")
	equal(t, "its Service", r["Service/kafka-2-external"].at("spec", "ports", 0, "nodePort"), "30092")
	equal(t, "TLS", []any{two.Listeners[0].Encrypted(), two.Listeners[1].Encrypted(), two.SSL.CertFile}, "[false true /etc/lockstep/listeners.crt]")
	equal(t, "config", []any{two.Recovery.Replace, two.Topics.MaxMessageBytes, two.Broker.WaitAtStart, two.Transactions.Enabled, two.Log.Level}, "[auto 2MiB 0s false debug]")
	broker := environment(r["StatefulSet/kafka"].at("spec", "template", "spec", "initContainers", 2), 1)
	for _, want := range []string{"KAFKA_LOG_RETENTION_MS=604800000", "KAFKA_LISTENER_NAME_A__B_SCRAM___SHA___512_X=y: z", "KAFKA_AUTO_CREATE_TOPICS_ENABLE=false"} {
		if !slices.Contains(broker, want) {
			t.Errorf("the broker lacks %s: %q", want, broker)
		}
	}
	equal(t, "the witness's rollout", r["StatefulSet/kafka-witness"].at("spec", "updateStrategy", "type"), "OnDelete")
	equal(t, "the Secret of cert-manager", []object{r["Secret/kafka-tls"], r["Certificate/kafka"].at("spec", "secretName")}, "[null kafka-tls]")
	equal(t, "its issuer", r["Issuer/"+r["Certificate/kafka"].at("spec", "issuerRef", "name").String()].at("spec", "ca", "secretName"), "kafka-ca")
	equal(t, "the job", r["PodMonitor/kafka"].at("spec", "podMetricsEndpoints", 0, "relabelings", 0, "replacement"), "lockstep")

	var rules object
	text, err := os.ReadFile("../prometheus/lockstep.rules.yml")
	if err == nil {
		err = yaml.Unmarshal(text, &rules.value)
	}
	if err != nil {
		t.Fatal(err)
	}
	equal(t, "the rules, which make docs copies", r["PrometheusRule/kafka"].at("spec"), rules.String())
}

func TestBackup(t *testing.T) {
	t.Parallel()
	r := render(t, chart, `backup: {to: "s3://acme/kafka", existingSecret: keys}`+"\nconfig: {backup: {s3: {region: eu-1}}}")
	b := r.pods(t)[2].Backup
	equal(t, "backup", []any{b.To, b.KeyFile, b.S3.CredentialsFile, b.S3.Region}, "[s3://acme/kafka /etc/lockstep/backup.key /etc/lockstep/s3 eu-1]")
	for _, want := range []string{"keys", "backup.key", "credentials"} {
		if volumes := r["StatefulSet/kafka"].at("spec", "template", "spec", "volumes").String(); !strings.Contains(volumes, want) {
			t.Errorf("no volume has %s: %s", want, volumes)
		}
	}
	if _, err := helm(t, `backup: {to: "s3://acme/kafka"}`, "template", "kafka", chart, withImage); err == nil || !strings.Contains(err.Error(), "needs backup.existingSecret") {
		t.Errorf("without a key: %v", err)
	}
}

func TestRole(t *testing.T) {
	t.Parallel()
	const values = withSecret + "replicas: 2\nwitness: {enabled: true}\nconfig: {backup: {s3: {role: true}}}\n" +
		`backup: {to: "s3://acme/kafka", existingSecret: keys}` + "\nserviceAccount: "
	const annotated = `{create: true, annotations: {eks.amazonaws.com/role-arn: "arn:aws:iam::1:role/a"}}`
	for account, want := range map[string]string{
		"{}": "null []", "{name: mine}": "mine []", "{create: true, name: mine}": "mine [mine null]",
		annotated: `kafka [kafka {"eks.amazonaws.com/role-arn":"arn:aws:iam::1:role/a"}]`,
	} {
		r, made := render(t, chart, values+account), []object{}
		for name, o := range r {
			if strings.HasPrefix(name, "ServiceAccount/") {
				made = append(made, o.at("metadata", "name"), o.at("metadata", "annotations"))
			} else if used := o.at("spec", "template", "spec", "serviceAccountName"); used.value != nil && name != "StatefulSet/kafka" {
				t.Errorf("%s: %s has the account", account, name)
			}
		}
		pod, s3 := r["StatefulSet/kafka"].at("spec", "template", "spec"), r.pods(t)[1].Backup.S3
		equal(t, account, []any{pod.at("serviceAccountName"), made}, "["+want+"]")
		equal(t, "role, file, mounted file, token", []any{s3.Role, s3.CredentialsFile, strings.Contains(pod.at("volumes").String(), "credentials"),
			pod.at("automountServiceAccountToken")}, "[true  false false]")
	}
	for account, want := range map[string]string{"{annotations: {a: b}}": "needs serviceAccount.create", "{name: 'My: Own'}": "serviceAccount/name"} {
		if _, err := helm(t, values+account, "template", "kafka", chart, withImage); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", account, err)
		}
	}
}

// New pods must never start a cluster, and a change of the members restarts no pod.
func TestMembersChange(t *testing.T) {
	t.Parallel()
	r := render(t, chart, withSecret+"replicas: 1")
	equal(t, "the founder joins", r.pods(t)[1].Raft.Join, "false")
	pod := r["StatefulSet/kafka"].at("spec", "template").String()
	for _, c := range []struct{ values, steps string }{
		{"replicas: 3", "remove ready-1 add"},
		{"replicas: 3", "remove healthy add"},
		{"replicas: 3\nwitness: {enabled: true}", "remove ready-1 ready-2 ready-3 add"},
		{"replicas: 4\nwitness: {enabled: true}", "remove ready-1 ready-100 ready-2 ready-3 add"},
		{"replicas: 1\nupgrade: {requireHealthy: false}", "remove add"},
		{"replicas: 1\nupgrade: {requireHealthy: false}", ""}, // it needs no majority
		{"replicas: 2\nupgrade: {requireHealthy: false}", "remove add"},
	} {
		r = render(t, after(t, r), withSecret+c.values)
		for id, cfg := range r.pods(t) {
			if !cfg.Raft.Join {
				t.Errorf("%s: node %d may found a cluster", c.values, id)
			}
		}
		equal(t, c.values, r.steps("pre-upgrade"), c.steps)
		equal(t, "before a rollback", r.steps("pre-rollback"), "remove add")
		equal(t, "the pod", r["StatefulSet/kafka"].at("spec", "template"), pod)
	}
	rendered := render(t, chart, withSecret+"join: true")
	equal(t, "with join", []any{rendered.pods(t)[3].Raft.Join, rendered.steps("pre-upgrade")}, "[true remove healthy add]")
	unknown := render(t, chart, withSecret+"join: true\nupgrade: {requireHealthy: false}")
	equal(t, "if the members before are not known", unknown.steps("pre-upgrade"), "remove add")
	if changed := render(t, chart, withSecret+"config: {log: {level: debug}}"); changed["StatefulSet/kafka"].at("spec", "template").String() == pod {
		t.Error("a new setting restarts no pod")
	}
}

// Each block of values in the manual works.
func TestManual(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/start/kubernetes.md")
	if err != nil {
		t.Fatal(err)
	}
	blocks := regexp.MustCompile("(?s)```yaml\n(.*?)```").FindAllStringSubmatch(string(page), -1)
	if len(blocks) == 0 {
		t.Fatal("the page has no values")
	}
	for _, block := range blocks {
		values := block[1]
		if !strings.Contains(values, "tls:") {
			values += withSecret
		}
		if strings.Contains(values, "takeover:") {
			values += "replicas: 1\n" // the page has it on the command line
		}
		render(t, chart, values).pods(t)
	}
}

func TestMistakes(t *testing.T) {
	t.Parallel()
	witnessed := after(t, render(t, chart, withSecret+"replicas: 2\nwitness: {enabled: true}"))
	refused := func(want, values string, args ...string) {
		t.Helper()
		if _, err := helm(t, values, append([]string{"template"}, args...)...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", values, err, want)
		}
	}
	refused("no image of Lockstep is published", withSecret, "kafka", chart)
	refused("begin with a letter", withSecret, "1.kafka", chart, withImage)
	refused("adds and removes", withSecret+"replicas: 3", "kafka", witnessed, withImage)
	refused("set it to kafka", withSecret+"replicas: 2\nclusterId: other", "kafka", witnessed, withImage)
	for values, want := range map[string]string{
		"replica: 3":                                       "replica",
		"replicas: 0":                                      "replicas",
		"replicas: 1\nwitness: {enabled: true}":            "needs replicas: 2",
		"replicas: 15\nwitness: {enabled: true}":           "at most 15",
		"tls: {source: secret}":                            "go together",
		"tls: {issuerRef: {name: mine}}":                   "tls.source: cert-manager",
		"external: {enabled: true}":                        "external.host is required",
		"external: {enabled: true, host: one.example}":     "must contain {id}",
		"internal: {protocol: SASL_SSL}":                   "config.broker.client_server",
		"podMonitor: {enabled: true}":                      "networkPolicy.adminFrom",
		"config: {raft: {join: false}}":                    "config.raft.join",
		"config: {admin.listen: \"0.0.0.0:1\"}":            "config.admin.listen",
		"broker: {config: {log.dirs: /tmp}}":               "broker.config.log.dirs",
		"broker: {config: {listeners: \"A://0.0.0.0:9\"}}": "past the node",
	} {
		if !strings.Contains(values, "tls:") {
			values = withSecret + values
		}
		refused(want, values, "kafka", chart, withImage)
	}
}
