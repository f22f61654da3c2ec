package node

import (
	"context"
	"strings"
	"time"

	"lockstep/configs"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
)

const checkStartFilesEvery = 5 * time.Second

// startFiles regularly reads the certificates, keys and passwords that the next start will need. The running node has them in
// memory, and would not notice that they are gone.
type startFiles struct {
	findings watch.Value[[]finding.Finding]
}

// Run checks the files until ctx ends. One failure alone is not reported, because a renewal replaces a certificate and its key in
// two steps.
func (s *startFiles) Run(ctx context.Context, cfg configs.Config) {
	failedBefore := false
	for watch.Pause(ctx, checkStartFilesEvery) {
		err := checkStartFiles(cfg)

		var found []finding.Finding
		if err != nil && failedBefore {
			first, _, _ := strings.Cut(err.Error(), "\n")
			found = append(found, finding.New(finding.CannotRestart, "it could not come back after a restart: %s", first))
		}
		s.findings.Set(found)
		failedBefore = err != nil
	}
}
