package node

import (
	"context"
	"strings"
	"sync"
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
	cancel   context.CancelFunc // nil before Open
	wg       sync.WaitGroup
}

// Open starts the checks. One failure alone is not reported, because a renewal replaces a certificate and its key in two steps.
func (s *startFiles) Open(cfg configs.Config) {
	ctx, cancel := context.WithCancel(context.Background())
	s.cancel = cancel
	s.wg.Go(func() {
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
	})
}

// Close returns when the checks have ended.
func (s *startFiles) Close() {
	if s.cancel != nil {
		s.cancel()
	}
	s.wg.Wait()
}
