//go:build helm

// Package helm tests the chart with helm alone: make helm-check.
package helm

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"lockstep/configs"
)

const (
	chart     = "lockstep"
	withImage = "--set-string=image.repository=registry.example/lockstep,image.tag=1"
	// The certificate that helm makes takes most of the time.
	withSecret = "tls: {source: secret, existingSecret: mine}\n"
	domain     = "kafka-nodes.prod.svc.cluster.local"
)

// object is a part of a manifest.
type object struct{ value any }

// at follows keys and indexes. What is missing has the value nil.
func (o object) at(path ...any) object {
	for _, step := range path {
		switch step := step.(type) {
		case string:
			m, _ := o.value.(map[string]any)
			o.value = m[step]
		case int:
			list, _ := o.value.([]any)
			if o.value = nil; step < len(list) {
				o.value = list[step]
			}
		}
	}
	return o
}

func (o object) items() (all []object) {
	list, _ := o.value.([]any)
	for _, v := range list {
		all = append(all, object{v})
	}
	return all
}

// String is the text of a string, and the JSON of anything else.
func (o object) String() string {
	if s, ok := o.value.(string); ok {
		return s
	}
	raw, err := json.Marshal(o.value)
	if err != nil {
		return err.Error()
	}
	return string(raw)
}

// release has the manifests by "Kind/name".
type release map[string]object

func helm(t *testing.T, values string, args ...string) ([]byte, error) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "values.yaml")
	if err := os.WriteFile(file, []byte(values), 0o600); err != nil {
		t.Fatal(err)
	}
	var stderr bytes.Buffer
	cmd := exec.Command(cmp.Or(os.Getenv("HELM"), "helm"), append(args, "--kube-version=1.31.0", "--namespace=prod", "--values="+file)...)
	cmd.Env, cmd.Stderr = append(cmd.Environ(), "KUBECONFIG="+os.DevNull), &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%w\n%s%s", err, out, &stderr)
	}
	return out, err
}

// after returns a copy of the chart that finds a release in place of asking Kubernetes.
func after(t *testing.T, installed release) (dir string) {
	t.Helper()
	dir = filepath.Join(t.TempDir(), chart)
	objects := make(map[string]any)
	for name, o := range installed {
		objects[name] = o.value
	}
	const existing = `{{- define "lockstep.existing" }}{{ get ((index . 0).Files.Get "installed.json" | fromJson) (print (index . 1) "/" (index . 2)) | default dict | toJson }}{{ end }}`
	if err := errors.Join(os.CopyFS(dir, os.DirFS(chart)),
		os.WriteFile(filepath.Join(dir, "installed.json"), []byte(object{objects}.String()), 0o600),
		os.WriteFile(filepath.Join(dir, "templates", "_existing.tpl"), []byte(existing), 0o600)); err != nil {
		t.Fatal(err)
	}
	return dir
}

func render(t *testing.T, dir, values string, args ...string) release {
	t.Helper()
	out, err := helm(t, values, append([]string{"template", "kafka", dir, withImage}, args...)...)
	if err != nil {
		t.Fatal(err)
	}
	r := make(release)
	for d := yaml.NewDecoder(bytes.NewReader(out)); ; {
		var o object
		if err := d.Decode(&o.value); errors.Is(err, io.EOF) {
			return r
		} else if err != nil {
			t.Fatal(err)
		}
		r[o.at("kind").String()+"/"+o.at("metadata", "name").String()] = o
	}
}

// pods loads the settings as each pod's node would, and returns them by node id.
func (r release) pods(t *testing.T) map[int32]configs.Config {
	t.Helper()
	all := make(map[int32]configs.Config)
	for name, set := range r {
		if !strings.HasPrefix(name, "StatefulSet/") {
			continue
		}
		first, _ := set.at("spec", "ordinals", "start").value.(int)
		for i := range set.at("spec", "replicas").value.(int) {
			container := set.at("spec", "template", "spec", "containers", 0)
			env := environment(container, first+i)
			cfg, err := configs.Load(r.file(t, expand(container.at("args", 2).String(), env)), nil, env)
			if err != nil {
				t.Fatalf("%s-%d: %v", name, first+i, err)
			}
			if want := fmt.Sprintf("%s-%d.%s:7400", set.at("metadata", "name"), first+i, domain); cfg.Raft.Advertise != want {
				t.Errorf("the pod at %s takes itself for %s", want, cfg.Raft.Advertise)
			}
			if notices := cfg.Notices(env); len(notices) > 0 {
				t.Errorf("%s warns: %+v", name, notices)
			}
			all[cfg.Node.ID] = cfg
		}
	}
	return all
}

// file writes what the ConfigMap puts at a path of the pod.
func (r release) file(t *testing.T, path string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "lockstep.yaml")
	if err := os.WriteFile(file, []byte(r["ConfigMap/kafka"].at("data", strings.TrimPrefix(path, "/etc/lockstep/")).String()), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// expand replaces $(NAME), as Kubernetes does.
func expand(text string, env []string) string {
	for _, v := range env {
		name, value, _ := strings.Cut(v, "=")
		text = strings.ReplaceAll(text, "$("+name+")", value)
	}
	return text
}

// environment is that of a container in the pod with this ordinal, in zone a.
func environment(container object, ordinal int) (env []string) {
	labels := map[string]string{"metadata.labels['apps.kubernetes.io/pod-index']": strconv.Itoa(ordinal), "metadata.labels['topology.kubernetes.io/zone']": "a"}
	for _, v := range container.at("env").items() {
		value, _ := v.at("value").value.(string)
		env = append(env, v.at("name").String()+"="+cmp.Or(expand(value, env), labels[v.at("valueFrom", "fieldRef", "fieldPath").String()]))
	}
	return env
}

// steps names the containers of a hook, in their order.
func (r release) steps(hook string) string {
	var names []string
	for _, c := range containersOf(r["Job/kafka-"+hook].at("spec", "template")) {
		names = append(names, c.at("name").String())
	}
	return strings.Join(names, " ")
}

func equal(t *testing.T, what string, got any, want string) {
	t.Helper()
	if text := fmt.Sprint(got); text != want {
		t.Errorf("%s: %s, want %s", what, text, want)
	}
}
