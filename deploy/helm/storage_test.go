//go:build helm

package helm

import (
	"maps"
	"strings"
	"testing"
)

const withWitness = withSecret + "replicas: 2\nwitness: {enabled: true}\n"

// with returns a release that also has some objects, of which only the names matter.
func (r release) with(names ...string) release {
	more := maps.Clone(r)
	for _, name := range names {
		more[name] = object{map[string]any{"kind": name}}
	}
	return more
}

// without returns a release that lacks some objects.
func (r release) without(names ...string) release {
	rest := maps.Clone(r)
	for _, name := range names {
		delete(rest, name)
	}
	return rest
}

func refuses(t *testing.T, dir, values, set, want string) {
	t.Helper()
	_, err := helm(t, values, "template", "kafka", dir, withImage, "--set="+set)
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("%s: %v, want %q", set, err, want)
	}
}

func TestOtherStorageIsRefusedBeforeAnyJob(t *testing.T) {
	t.Parallel()
	r := render(t, chart, withWitness, "--set=node.storage.size=1536Mi")
	installed := after(t, r)

	const same = "node.storage.size=1.5Gi,"
	for set, want := range map[string]string{
		"node.storage.size=2Gi":                "node.storage: the StatefulSet kafka has size 1536Mi",
		same + "broker.storage.size=200Gi":     "broker.storage: the StatefulSet kafka has size 50Gi",
		same + "broker.storage.size=50G":       "broker.storage",
		same + "broker.storage.className=fast": "broker.storage",
		same + "witness.storage.size=9Gi":      "witness.storage: the StatefulSet kafka-witness has size 8Gi",
	} {
		refuses(t, installed, withWitness, set, want)
	}
	render(t, installed, withWitness, "--set="+same+"replicas=3")

	// The runbook deletes the StatefulSets, and leaves their pods.
	orphans := r.without("StatefulSet/kafka", "StatefulSet/kafka-witness").with("Pod/kafka-1", "Pod/kafka-2", "Pod/kafka-witness-0")
	grown := render(t, after(t, orphans), withWitness, "--set=broker.storage.size=200Gi,witness.storage.size=9Gi")
	equal(t, "before that upgrade", grown.steps("pre-upgrade"), "healthy")
	equal(t, "the pod", grown["StatefulSet/kafka"].at("spec", "template"), r["StatefulSet/kafka"].at("spec", "template").String())
}

// The Job has let the new member in, and Kubernetes has taken the ConfigMap and refused the StatefulSet.
func TestRefusedUpgradeCanBeRepeated(t *testing.T) {
	t.Parallel()
	first := render(t, chart, withSecret+"replicas: 2")

	for _, more := range []string{withSecret + "replicas: 3", withWitness} {
		refused := render(t, after(t, first), more).without("StatefulSet/kafka-witness")
		refused["StatefulSet/kafka"] = first["StatefulSet/kafka"]
		dir := after(t, refused)

		equal(t, "the same again", render(t, dir, more).steps("pre-upgrade"), "remove ready-1 ready-2 add")
		equal(t, "giving it up", render(t, dir, withSecret+"replicas: 2").steps("pre-upgrade"), "remove healthy add")
	}
}

func TestScaledClusterIsUpgradedWithoutAMajority(t *testing.T) {
	t.Parallel()
	const repair = withSecret + "upgrade: {requireHealthy: false}"
	r := render(t, chart, withSecret).with("Pod/kafka-2") // its machine is dead
	set := r["StatefulSet/kafka"]

	set.at("spec").value.(map[string]any)["replicas"] = 1
	equal(t, "scaled to 1", render(t, after(t, r), repair).steps("pre-upgrade"), "")

	set.at("spec").value.(map[string]any)["replicas"] = 0
	delete(set.at("metadata").value.(map[string]any), "annotations")
	equal(t, "a release of 1.1.0, scaled to 0", render(t, after(t, r), repair).steps("pre-upgrade"), "")
}

func TestSecretsLiveAsLongAsTheVolumes(t *testing.T) {
	t.Parallel()
	r := render(t, chart, "")

	for _, name := range []string{"Secret/kafka-tls", "Secret/kafka-keys"} {
		equal(t, name, r[name].at("metadata", "annotations", "helm.sh/resource-policy"), "keep")
	}
}

func TestInstallationListsTheMembersOfKeptVolumes(t *testing.T) {
	t.Parallel()
	kept := after(t, release{}.with("PersistentVolumeClaim/node-kafka-2", "PersistentVolumeClaim/node-kafka-witness-0"))

	refuses(t, kept, withSecret, "replicas=1", "the claim node-kafka-2")
	refuses(t, kept, withSecret, "replicas=2", "the claim node-kafka-witness-0")
	render(t, kept, withWitness)
	render(t, kept, withSecret+"replicas: 1\njoin: true")
}
