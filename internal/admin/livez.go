package admin

import (
	"errors"
	"fmt"
	"net/http"

	"lockstep/internal/sys/finding"
)

// livez succeeds while the process and its disk work. A supervisor responds to a failure with a restart. So while the process has
// the only copy of deleted files, the text reports the failure and the status code does not. Moved files count too, because NFS
// renames an open file that is deleted.
func (s *Server) livez(w http.ResponseWriter, r *http.Request) {
	files := s.node.FilesProblem()
	disk := s.node.Err()
	if disk == nil && (files.Kind == finding.DataDirDeleted || files.Kind == finding.DataDirMoved) {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		reason := s.reasonFor(r, files.Text)
		_, _ = fmt.Fprintf(w, "[+]process ok\n[-]disk failed, and a restart would lose its files: %s\n", reason) // fails if the client is gone
		return
	}

	if disk == nil && files.Text != "" {
		disk = errors.New(files.Text)
	}
	s.writeChecks(w, r, checks{{"process", nil}, {"disk", disk}})
}
