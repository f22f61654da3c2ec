package kubemove

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
)

// cluster stands in for Kubernetes. deploy/kubernetes-check has the real one.
type cluster struct {
	enforces, sameAddress bool
	failAt                int // the change with this number fails, counted from 1

	changes     []string
	tried       int
	applyPolicy bool
	restarts    int
	lookups     int
	services    map[string]string // by name, the last patch
	pods        string            // replaces the list of pods
}

func (c *cluster) RoundTrip(r *http.Request) (*http.Response, error) {
	_, path, _ := strings.Cut(r.URL.Path, "/namespaces/prod/")
	body, err := io.ReadAll(r.Body)
	w := httptest.NewRecorder()
	if r.Method == http.MethodGet {
		_, _ = w.WriteString(c.object(path)) // a recorder takes all
		return w.Result(), err
	}
	c.tried++
	if c.tried == c.failAt {
		return nil, errors.New("interrupted")
	}
	c.changes = append(c.changes, r.Method+" "+path)
	switch kind, name, _ := strings.Cut(path, "/"); kind {
	case "networkpolicies":
		c.applyPolicy = r.Method != http.MethodDelete
	case "pods":
		c.restarts++
	case "services":
		c.services[name] = string(body)
	}
	return w.Result(), err
}

func (c *cluster) object(path string) string {
	ip := map[bool]string{true: "10.0.0.5", false: fmt.Sprint("10.0.0.", 5+c.restarts)}[c.sameAddress]
	broker := fmt.Sprintf(`{"metadata": {"name": "kafka-0", "uid": "old%s"}, "status": {"phase": "Running", "podIP": %q}}`, strings.Repeat("er", c.restarts), ip)
	switch path {
	case "pods":
		return cmp.Or(c.pods, `{"items": [`+broker+`]}`)
	case "pods/kafka-0":
		return broker
	case "pods/lockstep-1":
		return `{"status": {"containerStatuses": [{"started": true}]}}`
	}
	return c.services[strings.TrimPrefix(path, "services/")]
}

func (c *cluster) takeover(t *testing.T, requirePolicy bool) *Takeover {
	t.Helper()
	c.services = map[string]string{"lockstep": `{"spec": {"clusterIP": "10.1.0.1", "selector": {"node": "yes"}}}`, "lockstep-old-broker": "{}", "kafka": "{}"}
	to := &Takeover{API: &API{URL: "https://api.invalid", Namespace: "prod", TokenFile: os.DevNull, Client: &http.Client{Transport: c}},
		Release: "lockstep", Service: "kafka", RequirePolicy: requirePolicy, Log: hclog.NewNullLogger(), every: time.Microsecond}
	to.Node.Broker.BootstrapServer = "lockstep-old-broker.prod.svc.cluster.local:9094"
	to.dial = func(context.Context, string, string) (net.Conn, error) {
		if c.applyPolicy && c.enforces {
			return nil, os.ErrDeadlineExceeded
		}
		end, _ := net.Pipe()
		return end, nil
	}
	to.lookup = func(_ context.Context, host string) ([]string, error) {
		if host != fullName+"." {
			t.Fatalf("the move waits for the name %s", host)
		}
		c.lookups++
		if c.lookups == 1 {
			return []string{"10.0.0.5"}, nil
		}
		return []string{"10.1.0.1"}, nil
	}
	return to
}

// begin does what Move does after it has asked the broker.
func begin(t *testing.T, to *Takeover) error {
	t.Helper()
	p, err := makePlan(changed(t), usualDesired)
	nodes, errNodes := get[service](t.Context(), to.API, "services/lockstep")
	if err = errors.Join(err, errNodes); err != nil {
		t.Fatal(err)
	}
	return to.cutOff(t.Context(), p, false, &nodes, &service{})
}

func TestNodeIsLetInLast(t *testing.T) {
	c := &cluster{enforces: true}
	to := c.takeover(t, true)
	if err := errors.Join(begin(t, to), to.Move(t.Context())); err != nil { // the second changes nothing
		t.Fatal(err)
	}
	want := []string{"PUT networkpolicies/lockstep-old-broker", "PATCH services/kafka", "PATCH services/headless",
		"PUT endpoints/headless", "DELETE endpointslices", "PUT endpoints/headless", "DELETE endpointslices",
		"DELETE pods/kafka-0", "PATCH services/lockstep-old-broker"}
	if !slices.Equal(c.changes, want) {
		t.Errorf("changes: %q, want %q", c.changes, want)
	}
	var patch struct {
		Spec struct{ Selector json.RawMessage }
	}
	if err := json.Unmarshal([]byte(c.services["kafka"]), &patch); err != nil || string(patch.Spec.Selector) != `{"app":null,"node":"yes"}` {
		t.Errorf("the clients' Service: %s, %v", c.services["kafka"], err)
	}
}

func TestInterruptedMoveContinues(t *testing.T) {
	for n := 3; n <= 9; n++ { // from the first change after the plan is stored
		c := &cluster{enforces: true, failAt: n}
		to := c.takeover(t, true)
		if err := begin(t, to); err != nil {
			if err := to.Move(t.Context()); err != nil {
				t.Fatalf("change %d: %v", n, err)
			}
		}
		// After the last change has failed, nothing tells that the pod was restarted late enough.
		if c.tried == len(c.changes) || c.restarts != 1+n/9 || !c.applyPolicy || c.changes[len(c.changes)-1] != "PATCH services/lockstep-old-broker" {
			t.Errorf("change %d: %q", n, c.changes)
		}
	}
}

func TestPodThatWasReplacedEarlyIsRestarted(t *testing.T) {
	for _, policy := range []bool{false, true} {
		c := &cluster{enforces: policy, failAt: 3} // the pod's name still leads to it
		to := c.takeover(t, policy)
		if err := begin(t, to); err == nil {
			t.Fatal("the move was not interrupted")
		}
		c.restarts, c.changes = 1, nil
		if err := to.Move(t.Context()); err != nil || slices.Index(c.changes, "DELETE pods/kafka-0") != len(c.changes)-2 {
			t.Errorf("policy %v: %v, after %q", policy, err, c.changes)
		}
	}
}

func TestUpgradeComparesSettings(t *testing.T) {
	c := &cluster{enforces: true}
	to := c.takeover(t, true)
	to.Values.Brokers = map[string]string{"authorizer.class.name": "another"}
	if err := errors.Join(to.CheckSettings(t.Context()), begin(t, to)); err != nil { // the move would compare them
		t.Fatal(err)
	}
	_, reinstalled := to.Check(t.Context())
	c.services["kafka"] = "{}"
	for _, err := range []error{reinstalled, to.CheckSettings(t.Context())} {
		if err == nil || !strings.Contains(err.Error(), `authorizer.class.name: ""`) {
			t.Errorf("other values: %v", err)
		}
	}
	to.Values.Brokers = nil
	if err := to.CheckSettings(t.Context()); err != nil {
		t.Errorf("the same values: %v", err)
	}
	c.services["lockstep-old-broker"] = `{"spec": {"selector": {"app": "kafka"}}}`
	if err := to.CheckSettings(t.Context()); err == nil || !strings.Contains(err.Error(), "not known") {
		t.Errorf("without the plan: %v", err)
	}
}

func TestPolicyThatIsNotEnforced(t *testing.T) {
	c := &cluster{}
	if err := begin(t, c.takeover(t, true)); err == nil || !strings.Contains(err.Error(), "requireNetworkPolicy") || c.applyPolicy || len(c.changes) != 2 {
		t.Errorf("%v, after %q", err, c.changes)
	}
	for same, want := range map[bool]int{false: 1, true: 2} {
		c = &cluster{sameAddress: same}
		if err := begin(t, c.takeover(t, false)); err != nil || c.restarts != want {
			t.Errorf("the same address %v: %d restarts, %v", same, c.restarts, err)
		}
	}
}

func TestNoRollbackAcrossTheExchange(t *testing.T) {
	to := new(cluster).takeover(t, true)
	before := to.MayRollBack()
	to.Node.Broker.BootstrapServer = "127.0.0.1:19092"
	if after := to.MayRollBack(); before != nil || after == nil {
		t.Errorf("before the exchange: %v; after it: %v", before, after)
	}
}

func TestReadPasswords(t *testing.T) {
	file := filepath.Join(t.TempDir(), "passwords")
	if err := os.WriteFile(file, []byte("x,y\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for names, want := range map[string]string{"a": "map[a:x,y] <nil>", "a b": "map[a:x b:y] <nil>", "a b c": "map[] takeover.scramUsers has 3 names"} {
		if got := fmt.Sprintln(ReadPasswords(strings.Fields(names), file)); !strings.HasPrefix(got, want) {
			t.Errorf("%s: %s, want %s", names, got, want)
		}
	}
}
