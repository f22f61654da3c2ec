package smallfile

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestLimit(t *testing.T) {
	path := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(path, make([]byte, maxMiB<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	if content, err := Read(path); err != nil || len(content) != maxMiB<<20 {
		t.Errorf("at the limit: %d bytes, %v", len(content), err)
	}

	if err := os.Truncate(path, maxMiB<<20+1); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{path, "/dev/zero"} {
		_, ofRead := Read(name)
		_, ofPair := KeyPair(os.DevNull, name)
		for _, err := range []error{ofRead, ofPair, Check("missing", name)} {
			if !errors.Is(err, ErrTooLarge) || !strings.HasPrefix(err.Error(), name+" is larger than 4 MiB") {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
}
