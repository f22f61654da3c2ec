package setup

import (
	"os"
	"strings"
	"testing"
)

func TestNodesFilesAreFoundWhateverItsCAIsCalled(t *testing.T) {
	for _, name := range []string{caFile, "company.pem", "pki/tls/ca.pem"} {
		s := newSite(t, plainBroker).create()
		must(Install(InstallOptions{Folder: s.file(2, ""), Group: -1}))

		file, ca := s.installed(2, configFile), write(t, s.installed(2, name), string(must(os.ReadFile(s.file(2, caFile)))))
		write(t, file, strings.ReplaceAll(string(must(os.ReadFile(file))), s.installed(2, caFile), ca))
		cfg, dir, err := loadInstalled(file)
		if err != nil || cfg.Raft.TLS.CAFile != ca || dir != s.installed(2, "") {
			t.Errorf("with %s, the files are in %q: %v", cfg.Raft.TLS.CAFile, dir, err)
		}

		for _, file := range []string{file, ""} {
			if addr, _, err := FindContainer(t.Context(), nil, cfg, file, ""); addr != "" || err != nil {
				t.Errorf("with %s and the file %q, a node without containers has one at %q: %v", name, file, addr, err)
			}
		}
	}
}
