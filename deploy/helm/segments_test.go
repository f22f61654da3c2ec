//go:build helm

package helm

import (
	"strings"
	"testing"
)

const (
	withSegments    = "[true [/var/lib/kafka/data] log-dir false]"
	withLoadedFiles = "[false [/var/lib/kafka/data] loaded-files true]"
	withoutSegments = "[false [/var/lib/kafka/data] broker true]"
)

// segments returns a node's key and log directories, its pod's first container, and whether the broker's volume is read-only.
func (r release) segments(t *testing.T, id int32) []any {
	t.Helper()
	cfg, pod := r.pods(t)[id], r["StatefulSet/kafka"].at("spec", "template", "spec")
	return []any{cfg.Recovery.WriteSegments, cfg.Broker.LogDirs, pod.at("initContainers", 0, "name"), pod.at("containers", 0, "volumeMounts", 2, "readOnly")}
}

func TestOnlyANewReleaseWritesSegmentsUnasked(t *testing.T) {
	t.Parallel()
	const on, off = "config: {recovery: {write_segments: true}}\n", "config: {recovery: {write_segments: false}}\n"

	fresh := render(t, chart, withSecret)
	equal(t, "a new release", fresh.segments(t, 1), withSegments)
	equal(t, "its upgrade", render(t, after(t, fresh), withSecret).segments(t, 1), withSegments)

	turnedOff := render(t, after(t, fresh), withSecret+off)
	equal(t, "turned off", turnedOff.segments(t, 1), withLoadedFiles)
	equal(t, "its upgrade", render(t, after(t, turnedOff), withSecret).segments(t, 1), withLoadedFiles)

	old := render(t, chart, withSecret+off)
	equal(t, "never on", old.segments(t, 1), withoutSegments)
	equal(t, "its upgrade", render(t, after(t, old), withSecret).segments(t, 1), withoutSegments)
	equal(t, "turned on", render(t, after(t, old), withSecret+on+"witness: {enabled: true}").segments(t, 1), withSegments)

	_, err := helm(t, withSecret+`config: {recovery: {write_segments: "false"}}`, "template", "kafka", chart, withImage)
	if err == nil || !strings.Contains(err.Error(), "without quotes") {
		t.Errorf("text in place of a boolean: %v", err)
	}
}

func TestOldBrokerGetsNoSegments(t *testing.T) {
	t.Parallel()
	values := bitnami(t)

	grown := render(t, after(t, render(t, chart, values)), values, "--set=replicas=3")
	equal(t, "beside the old broker", grown.segments(t, 1)[:2], "[false []]")
	equal(t, "beside a new one", grown.segments(t, 2), withSegments)

	exchanged := render(t, after(t, grown), values, "--set=replicas=3,takeover.exchanged=true")
	equal(t, "after the exchange", exchanged.segments(t, 1), withSegments)
}
