//go:build e2e

package bench

import (
	"encoding/xml"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"lockstep/e2e/harness"
	"lockstep/e2e/harness/stores"
)

// farStore returns a bucket that is a round trip away, and whose connections each carry so many bytes a second. It
// models the distance for a benchmark, and leaves the cores to the nodes, as a real server here would not.
func farStore(t *testing.T, roundTrip time.Duration, bytesPerSecond float64) *stores.Store {
	t.Helper()
	dir, to := t.TempDir(), t.TempDir()
	root, err := os.OpenRoot(to)
	credentials := filepath.Join(dir, "credentials")
	if err := errors.Join(err, os.WriteFile(credentials, []byte("aws_access_key_id=node\naws_secret_access_key=the-secret\n"), 0o600)); err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(&farBucket{root, roundTrip, bytesPerSecond})
	t.Cleanup(func() {
		server.Close()
		root.Close()
	})
	s := stores.OnFiles(t, "s3://far", to)
	s.Settings = append(s.Settings, "backup.s3.endpoint="+server.URL, "backup.s3.credentials_file="+credentials)
	return s
}

type farBucket struct {
	root           *os.Root
	roundTrip      time.Duration
	bytesPerSecond float64
}

const arriving = ".arriving"

func (b *farBucket) transfer(bytes int64) time.Duration {
	return time.Duration(float64(bytes) / b.bytesPerSecond * float64(time.Second))
}

func (b *farBucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	harness.Pause(r.Context(), b.roundTrip)
	if r.Header.Get("Expect") != "" { // the body waits for a round trip of its own
		harness.Pause(r.Context(), b.roundTrip)
	}
	name := strings.Trim(strings.TrimPrefix(r.URL.Path, "/far"), "/")
	var err error
	switch {
	case r.URL.Query().Has("list-type"):
		err = b.list(w, r.URL.Query().Get("prefix"))
	case name == "":
		http.Error(w, "<Error><Code>AccessDenied</Code></Error>", http.StatusForbidden)
	case r.Method == http.MethodPut:
		err = b.put(name, r)
	case r.Method == http.MethodDelete:
		err = b.root.Remove(name)
	default:
		var f *os.File
		if f, err = b.root.Open(name); err == nil {
			defer f.Close()
			http.ServeContent(&slowly{w, r, b, time.Now()}, r, "", time.Time{}, f)
		}
	}
	if errors.Is(err, os.ErrNotExist) {
		http.Error(w, "<Error><Code>NoSuchKey</Code></Error>", http.StatusNotFound)
	} else if err != nil {
		http.Error(w, "<Error><Code>InternalError</Code></Error>", http.StatusInternalServerError)
	}
}

func (b *farBucket) put(name string, r *http.Request) error {
	arrives := time.Now().Add(b.transfer(r.ContentLength))
	if err := b.root.MkdirAll(path.Dir(name), 0o700); err != nil {
		return err
	}
	f, err := b.root.Create(name + arriving)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, r.Body)
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	harness.Pause(r.Context(), time.Until(arrives))
	return b.root.Rename(name+arriving, name)
}

func (b *farBucket) list(w io.Writer, prefix string) error {
	type object struct {
		Key  string
		Size int64
	}
	var page struct {
		XMLName     xml.Name `xml:"ListBucketResult"`
		IsTruncated bool
		Contents    []object
	}
	sizes := stores.FilesIn(b.root.Name())
	for _, name := range slices.Sorted(maps.Keys(sizes)) {
		if strings.HasPrefix(name, prefix) && !strings.HasSuffix(name, arriving) {
			page.Contents = append(page.Contents, object{name, sizes[name]})
		}
	}
	return xml.NewEncoder(w).Encode(page)
}

// slowly is a response at the speed of one connection.
type slowly struct {
	http.ResponseWriter
	request *http.Request
	b       *farBucket
	due     time.Time
}

func (s *slowly) Write(p []byte) (int, error) {
	s.due = s.due.Add(s.b.transfer(int64(len(p))))
	harness.Pause(s.request.Context(), time.Until(s.due))
	return s.ResponseWriter.Write(p)
}
