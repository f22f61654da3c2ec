//go:build e2e

package compat

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"lockstep/e2e/harness"
)

const registryHalf = 10 // schemas before a kill, and as many after it

// karapacePython is the Python that has Karapace installed. No package index has
// it, so the suite cannot install it by itself.
func karapacePython() (string, error) {
	folder := os.Getenv("COMPAT_KARAPACE")
	if folder == "" {
		return "", fmt.Errorf("%w: install Karapace as its README says, then make compat KARAPACE=FOLDER names the virtual environment", errNotRun)
	}
	return filepath.Join(folder, "bin", "python"), nil
}

func karapaceVersion() string {
	python, err := karapacePython()
	if err != nil {
		return "(not run)"
	}
	out, err := exec.Command(python, "-c", "from importlib.metadata import version; print(version('karapace'))").Output()
	if err != nil {
		return "(unknown)"
	}
	release, _, _ := strings.Cut(strings.TrimSpace(string(out)), "+") // the rest names a checkout and a day
	return release
}

// registry is an instance of Karapace.
type registry struct {
	*runningApp
	port int
	url  string
}

func (g *registry) start(r *compatRun) error {
	python, err := karapacePython()
	if err != nil {
		return err
	}
	a := &runningApp{name: "Karapace", said: harness.NewLines()}
	cmd := harness.CommandTo(a.said, python, "-m", "karapace")
	cmd.Dir = r.c.Dir
	cmd.Env = append(os.Environ(), "KARAPACE_KARAPACE_REGISTRY=true", "KARAPACE_BOOTSTRAP_URI="+strings.Join(r.c.Bootstrap(), ","),
		"KARAPACE_HOST=127.0.0.1", "KARAPACE_PORT="+strconv.Itoa(g.port), "KARAPACE_ADVERTISED_HOSTNAME=127.0.0.1",
		"KARAPACE_CLIENT_ID=sr-"+strconv.Itoa(g.port), "KARAPACE_REPLICATION_FACTOR=3", "KARAPACE_LOG_LEVEL=INFO")
	if a.proc, err = harness.StartProcess(a.name, cmd); err == nil {
		g.runningApp = a
	}
	return err
}

// schemaRegistry has two instances, of which Kafka's group protocol elects one to
// write. That one is killed, and both must know every schema in the end.
func schemaRegistry(ctx context.Context, r *compatRun) (err error) {
	var both []*registry
	defer func() {
		for _, g := range both {
			err = errors.Join(err, g.stop(ctx))
		}
	}()
	for range 2 {
		port, err := harness.TakePort()
		if err != nil {
			return err
		}
		g := &registry{port: port, url: "http://" + harness.Loopback(port)}
		if err := g.start(r); err != nil {
			return err
		}
		both = append(both, g)
	}
	ids := map[string]int{}
	if err := register(ctx, both, ids, 0, registryHalf); err != nil {
		return err
	}
	writer, other, err := elected(ctx, both)
	if err != nil {
		return err
	}
	if err := writer.proc.Kill9(); err != nil {
		return err
	}
	err = register(ctx, []*registry{other}, ids, registryHalf, 2*registryHalf)
	if err := errors.Join(err, writer.start(r)); err != nil {
		return err
	}
	for _, g := range both {
		if err := g.until(ctx, func(ctx context.Context) error { return g.knows(ctx, ids) }); err != nil {
			return err
		}
	}
	return r.everywhere(ctx, "_schemas", 1, func(records []fullRecord) error { return schemasStand(records, ids) })
}

// register gives each schema to one of the instances. One that does not write
// itself hands it on.
func register(ctx context.Context, at []*registry, ids map[string]int, from, to int) error {
	for i := from; i < to; i++ {
		g := at[i%len(at)]
		subject := fmt.Sprintf("subject%d", i)
		schema := fmt.Sprintf(`{"type":"record","name":"Record%d","fields":[{"name":"field","type":"int"}]}`, i)
		var got struct{ ID int }
		if err := g.until(ctx, func(ctx context.Context) error {
			return callJSON(ctx, http.MethodPost, g.url+"/subjects/"+subject+"/versions", map[string]string{"schema": schema}, &got)
		}); err != nil {
			return err
		}
		for other, id := range ids {
			if id == got.ID {
				return fmt.Errorf("%s and %s have the same id, %d", other, subject, id)
			}
		}
		ids[subject] = got.ID
	}
	return nil
}

// elected returns the instance that writes, and the other one.
func elected(ctx context.Context, both []*registry) (writer, other *registry, err error) {
	var health struct {
		Status struct {
			Primary string `json:"schema_registry_primary_url"`
		}
	}
	if err := callJSON(ctx, http.MethodGet, both[0].url+"/_health", nil, &health); err != nil {
		return nil, nil, err
	}
	switch health.Status.Primary {
	case both[0].url:
		return both[0], both[1], nil
	case both[1].url:
		return both[1], both[0], nil
	}
	return nil, nil, fmt.Errorf("elected is %q, want one of the two", health.Status.Primary)
}

// knows asks an instance for all schemas.
func (g *registry) knows(ctx context.Context, ids map[string]int) error {
	var subjects []string
	if err := callJSON(ctx, http.MethodGet, g.url+"/subjects", nil, &subjects); err != nil {
		return err
	}
	if len(subjects) != len(ids) {
		return fmt.Errorf("%s has %d subjects, want %d", g.url, len(subjects), len(ids))
	}
	for subject, id := range ids {
		var got struct{ ID int }
		if err := callJSON(ctx, http.MethodGet, g.url+"/subjects/"+subject+"/versions/latest", nil, &got); err != nil {
			return err
		}
		if got.ID != id {
			return fmt.Errorf("%s has id %d for %s, want %d", g.url, got.ID, subject, id)
		}
	}
	return nil
}

// schemasStand wants every schema in the registry's topic, under its id.
func schemasStand(records []fullRecord, ids map[string]int) error {
	stand := map[string]int{}
	for _, rec := range records {
		var value struct {
			Subject string
			ID      int
		}
		if err := json.Unmarshal([]byte(rec.id), &value); err != nil {
			return fmt.Errorf("record %d of _schemas: %w", rec.offset, err)
		}
		stand[value.Subject] = value.ID
	}
	if !maps.Equal(stand, ids) {
		return fmt.Errorf("_schemas holds %v, want %v", stand, ids)
	}
	return nil
}
