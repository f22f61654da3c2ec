//go:build helm

package helm

import (
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"
)

// everyPod returns the pod templates of a takeover that has grown, by their owner: nodes, witness and each kind of Job.
func everyPod(t *testing.T, values string) map[string]object {
	t.Helper()
	values = bitnami(t) + values
	r := render(t, after(t, render(t, chart, values)), values, "--set=replicas=2,witness.enabled=true")

	pods := make(map[string]object)
	for name, o := range r {
		if pod := o.at("spec", "template"); pod.value != nil {
			pods[name] = pod
		}
	}
	equal(t, "kinds of pods", len(pods), "5")
	return pods
}

func containersOf(pod object) []object {
	return append(pod.at("spec", "initContainers").items(), pod.at("spec", "containers").items()...)
}

func TestAllPodsTakeTheValues(t *testing.T) {
	t.Parallel()
	const values = `
podLabels: {team: data, mesh: "on"}
podAnnotations: {owner: us}
jobs: {podLabels: {mesh: "off"}}
podSecurityContext: {runAsUser: 5000, runAsNonRoot: false}
securityContext: {procMount: Default}
node: {resources: {limits: {cpu: 2}}}
witness: {resources: {limits: {cpu: 2}}}
`
	for name, pod := range everyPod(t, values) {
		mesh := "on"
		if strings.HasPrefix(name, "Job/") {
			mesh = "off"
		}
		meta, security := pod.at("metadata"), pod.at("spec", "securityContext")
		equal(t, name, []object{meta.at("labels", "team"), meta.at("labels", "mesh"), meta.at("annotations", "owner")}, "[data "+mesh+" us]")
		equal(t, name, []object{security.at("runAsUser"), security.at("runAsNonRoot"), security.at("fsGroup")}, "[5000 false 65532]")

		own := pod.at("spec", "containers", 0)
		equal(t, name, []object{own.at("resources", "limits", "cpu"), own.at("securityContext", "procMount"),
			own.at("securityContext", "readOnlyRootFilesystem")}, "[2 Default true]")
	}

	for name, pod := range everyPod(t, "jobs: {resources: {limits: {memory: 2Gi}}}") {
		for _, c := range containersOf(pod) {
			if strings.HasPrefix(name, "Job/") {
				equal(t, name, c.at("resources"), `{"limits":{"memory":"2Gi"}}`)
			}
		}
	}
}

func TestPlatformAssignsTheUser(t *testing.T) {
	t.Parallel()
	for name, pod := range everyPod(t, "platformAssignsUser: true") {
		for _, key := range []string{`"runAsUser"`, `"runAsGroup"`, `"fsGroup"`} {
			if strings.Contains(pod.String(), key) {
				t.Errorf("%s has %s", name, key)
			}
		}
		equal(t, name, pod.at("spec", "securityContext", "runAsNonRoot"), "true")
	}
}

// Only the owner of loaded files can give the broker its right back.
func TestLoadedFilesAreOpenedAsTheNodesUser(t *testing.T) {
	t.Parallel()
	r := render(t, chart, withSecret+"securityContext: {runAsUser: 5000}\nbroker: {securityContext: {runAsUser: 6000}}")

	var users []string
	for _, c := range containersOf(r["StatefulSet/kafka"].at("spec", "template")) {
		users = append(users, c.at("name").String()+":"+c.at("securityContext", "runAsUser").String())
	}
	equal(t, "users", users, "[log-dir:6000 loaded-files:5000 broker:6000 node:5000]")
}

func TestEmptyPodsWaitForAll(t *testing.T) {
	t.Parallel()
	r := render(t, chart, withWitness)

	for _, name := range []string{"StatefulSet/kafka", "StatefulSet/kafka-witness"} {
		env := environment(r[name].at("spec", "template", "spec", "containers", 0), 1)
		if !slices.Contains(env, "LOCKSTEP_RAFT_BOOTSTRAP_QUORUM=all") {
			t.Errorf("%s has only %q", name, env)
		}
	}
	refuses(t, chart, withSecret, "config.raft.bootstrap_quorum=majority", "config.raft.bootstrap_quorum")
}

// No chart is published, so users copy this folder.
func TestChartHasNoLinks(t *testing.T) {
	t.Parallel()
	err := fs.WalkDir(os.DirFS(chart), ".", func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type()&fs.ModeSymlink != 0 {
			t.Errorf("%s is a link", path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
