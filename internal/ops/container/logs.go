package container

import (
	_ "embed"
	"slices"
)

//go:embed log4j2.yaml
var log4jConfig string

const (
	logConfig = "lockstep-log4j2"
	// apacheLogConfig is the default logging configuration of Apache's image. A user's file in /mnt/shared/config overrides it.
	apacheLogConfig = "/etc/kafka/docker/log4j2.yaml"
)

// logOptions returns the options that limit the log size of a new service, because the json-file driver has no limit by default. If the
// first broker has another driver, the user may have made it the daemon's default, so no driver is set.
func (b *Broker) logOptions() map[string]any {
	if b.OtherLogDriver {
		return map[string]any{}
	}
	return map[string]any{"logging": map[string]any{"driver": "json-file", "options": map[string]string{"max-size": "20m", "max-file": "5"}}}
}

// logToStdout makes a new broker with Apache's image log only to stdout. It returns the Compose configs that this needs, if any.
func (s *service) logToStdout(img *imageFamily) map[string]any {
	if !slices.Equal(img.command, apache.command) || slices.ContainsFunc(s.Volumes, func(m Mount) bool { return isWithin(apacheLogConfig, m.Target) }) {
		return nil
	}
	// The file must be writable, because the image copies it with its mode and then writes to the copy.
	s.Options["configs"] = []map[string]any{{"source": logConfig, "target": apacheLogConfig, "mode": 0o644}}
	return map[string]any{logConfig: map[string]string{"content": log4jConfig}}
}
