package store

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"lockstep/configs"
	"lockstep/internal/testkit/storetest"
)

func TestDirectory(t *testing.T) {
	root := t.TempDir()
	storetest.Run(t, NewDirectory(root), ErrNotFound)
	// A temporary file of a killed writer is not listed, and is removed with the folder's last object.
	s := NewDirectory(root)
	if err := s.Put(t.Context(), "c/g/1", nil); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(root, "c/g/2"+tempSuffix), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := s.List(t.Context(), "c", func(name string, _ int64) { _ = s.Delete(t.Context(), name) }); err != nil {
		t.Fatal(err)
	}
	if left, _ := filepath.Glob(root + "/c/*"); left != nil {
		t.Errorf("%q is left", left)
	}
}

// Another Put may have made the folder, and not have synced its parents yet.
func TestPutIntoAFolderThatAnotherPutMade(t *testing.T) {
	root := t.TempDir()
	d := NewDirectory(root).(*directory)
	var synced []string
	var second error
	d.sync = func(string) error {
		d.sync = func(dir string) error {
			synced = append(synced, strings.TrimPrefix(dir, root))
			return nil
		}
		second = d.Put(t.Context(), "c/g/2", nil)
		return errors.New("the first never gets further")
	}
	if err := d.Put(t.Context(), "c/g/1", nil); err == nil || second != nil || !slices.Equal(synced, []string{"/c/g", "/c", ""}) {
		t.Errorf("%v, %v; the second returned after syncs of %q", err, second, synced)
	}
}

func TestManyPutsIntoANewFolder(t *testing.T) {
	s := NewDirectory(t.TempDir())
	var puts errgroup.Group
	for i := range 2 * maxConcurrentCalls {
		puts.Go(func() error { return s.Put(t.Context(), fmt.Sprint("c/g/", i), []byte{1}) })
	}
	err, stored := puts.Wait(), int64(0)
	if err = errors.Join(err, s.List(t.Context(), "", func(_ string, size int64) { stored += size })); err != nil || stored != 2*maxConcurrentCalls {
		t.Errorf("%d are stored: %v", stored, err)
	}
}

func TestDirectoryOutlastsItsLastObject(t *testing.T) {
	s, ctx := NewDirectory(t.TempDir()), t.Context()
	if err := errors.Join(s.Put(ctx, "a", nil), s.Delete(ctx, "a"), s.Put(ctx, "b", nil)); err != nil {
		t.Error(err)
	}
}

func TestDirectoryIsNotCreated(t *testing.T) {
	root := filepath.Join(t.TempDir(), "not mounted")
	if err := NewDirectory(root).Put(t.Context(), "a/b", nil); err == nil || !strings.Contains(err.Error(), "create or mount") {
		t.Error(err)
	}
}

func TestCredentialsFile(t *testing.T) {
	for text, want := range map[string]string{
		"[default]\naws_access_key_id = id\naws_secret_access_key = a/b+c=\n":                                           "id a/b+c=",
		"\ufeff[other]\r\naws_access_key_id=id\r\n# aws_access_key_id=old\r\naws_secret_access_key=s ; new\r\n":         "id s",
		"export AWS_ACCESS_KEY_ID=\"id\"\nAWS_SECRET_ACCESS_KEY='s'":                                                    "id s",
		"[a]\naws_access_key_id=x\naws_secret_access_key=y\n[default]\naws_access_key_id=id\naws_secret_access_key=s\n": "id s",
		"[a]\naws_access_key_id=x\naws_secret_access_key=hidden\n[b]\naws_access_key_id=x\naws_secret_access_key=y\n":   "",
		"id:hidden": "",
	} {
		file := filepath.Join(t.TempDir(), "s3")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := (&credentials{cfg: configs.S3{CredentialsFile: file}}).Retrieve(t.Context())
		if want != "" && got.AccessKeyID+" "+got.SecretAccessKey != want || want == "" && (err == nil || strings.Contains(err.Error(), "hidden")) {
			t.Errorf("%q: %+v, %v", text, got, err)
		}
	}
}

// Without credentials nothing is sent, and the machine's IAM role is not looked up.
func TestBucketWithoutCredentials(t *testing.T) {
	t.Setenv(keyVariable, "")
	s := New(configs.Backup{To: "s3://acme", S3: configs.S3{Endpoint: "http://127.0.0.1:1"}})
	if err := s.Put(t.Context(), "a", nil); err == nil || !strings.HasPrefix(err.Error(), "there are no credentials for S3: set backup.s3.credentials_file") {
		t.Error(err)
	}
}

func TestListingMayBeCancelledAtAnyMoment(t *testing.T) {
	dir := t.TempDir()
	for i := range 1500 {
		if err := os.WriteFile(filepath.Join(dir, strconv.Itoa(i)), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s := NewDirectory(dir)
	for i := range 100 {
		ctx, cancel := context.WithTimeout(t.Context(), time.Duration(i)*20*time.Microsecond)
		if err := s.List(ctx, "", func(string, int64) {}); err != nil && !errors.Is(err, context.DeadlineExceeded) {
			t.Error(err)
		}
		cancel()
	}
}

func TestSecretInPlaceOfTheCredentialsFileIsNotShown(t *testing.T) {
	_, err := readCredentials("key:hidden")
	if !errors.Is(err, os.ErrNotExist) || strings.Contains(err.Error(), "hidden") {
		t.Errorf("the error is %v", err)
	}
}

func TestDirectoryLeavesTheReserveFree(t *testing.T) {
	s, ctx := NewLimitedDirectory(t.TempDir(), func(string) int64 { return 4 }), t.Context()
	if err := s.Put(ctx, "a/fits", []byte("four")); err != nil {
		t.Fatal(err)
	}
	if err := s.Put(ctx, "a/large", []byte("seven")); err == nil || !strings.Contains(err.Error(), "disk.reserve") {
		t.Errorf("an object that does not fit: %v", err)
	}
	if _, err := s.Get(ctx, "a/large", 0, 1); !errors.Is(err, ErrNotFound) {
		t.Errorf("the refused object was written: %v", err)
	}
}
