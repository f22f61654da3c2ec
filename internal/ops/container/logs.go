package container

import (
	_ "embed"
	"slices"
)

//go:embed log4j2.yaml
var logToOutput string

const (
	logConfig = "lockstep-log4j2"
	// apacheLogConfig is the default of Apache's image. A file of the user's in /mnt/shared/config still replaces it.
	apacheLogConfig = "/etc/kafka/docker/log4j2.yaml"
)

// logOptions returns the options that limit the log of a new service. Docker's default driver keeps all that a container prints.
// Any other driver may be the daemon's default, which a service must not override.
func (b *Broker) logOptions() map[string]any {
	if b.OtherLogDriver {
		return map[string]any{}
	}
	return map[string]any{"logging": map[string]any{"driver": "json-file", "options": map[string]string{"max-size": "20m", "max-file": "5"}}}
}

// stopLogFiles keeps a new broker of Apache's image from writing log files. It returns the project's configs for that, if any.
func (s *service) stopLogFiles(img *image) map[string]any {
	if !slices.Equal(img.command, apache.command) || slices.ContainsFunc(s.Volumes, func(m Mount) bool { return below(apacheLogConfig, m.Target) }) {
		return nil
	}
	// The image copies the file with its mode, and then writes to the copy.
	s.Options["configs"] = []map[string]any{{"source": logConfig, "target": apacheLogConfig, "mode": 0o644}}
	return map[string]any{logConfig: map[string]string{"content": logToOutput}}
}
