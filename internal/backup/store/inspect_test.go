package store

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sync/errgroup"

	"lockstep/configs"
)

// responses are a fake bucket's responses. For an object, the key is the HTTP method and the value is a header. For the bucket,
// the key is the query parameter and the value is a body or an error code. The key "other" matches all remaining requests.
type responses map[string]string

func (all responses) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	if strings.Count(strings.Trim(r.URL.Path, "/"), "/") > 0 {
		if name, value, has := strings.Cut(all[r.Method], ": "); has {
			w.Header().Set(name, value)
		}
		return
	}
	body := cmp.Or(all["other"], "AccessDenied")
	if r.URL.Query().Has("list-type") {
		body = oneObject
	}
	for key := range r.URL.Query() {
		body = cmp.Or(all[key], body)
	}
	if !strings.HasPrefix(body, "<") {
		w.WriteHeader(http.StatusForbidden)
		body = "<Error><Code>" + body + "</Code></Error>"
	}
	fmt.Fprint(w, body)
}

func bucketAt(t *testing.T, server *httptest.Server) Store {
	t.Cleanup(server.Close)
	t.Setenv(keyVariable, "id")
	t.Setenv(secretVariable, "secret")
	return New(configs.Backup{To: "s3://acme/kafka", S3: configs.S3{Endpoint: server.URL}})
}

const (
	oneObject = "<ListBucketResult><IsTruncated>false</IsTruncated><Contents><Key>kafka/a</Key></Contents></ListBucketResult>"
	noObject  = "<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>"
	versioned = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
	locked    = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention><Days>30</Days></DefaultRetention></Rule></ObjectLockConfiguration>"
	oldOne    = "<ListVersionsResult><Version><Key>kafka/a</Key><IsLatest>false</IsLatest></Version></ListVersionsResult>"
	marker    = "x-amz-delete-marker: true"
	versionID = "x-amz-version-id: 7"

	frees   = "<NoncurrentVersionExpiration><NoncurrentDays>7</NoncurrentDays></NoncurrentVersionExpiration>"
	deletes = "<Expiration><Days>30</Days></Expiration>"
)

func rule(filter, does string) string {
	return "<LifecycleConfiguration><Rule><ID>r</ID><Status>Enabled</Status><Filter>" + filter + "</Filter>" + does + "</Rule></LifecycleConfiguration>"
}

func movesTo(class string) string {
	return rule("", "<Transition><Days>1</Days><StorageClass>"+class+"</StorageClass></Transition>")
}

func TestInspect(t *testing.T) {
	const keeps, expires = "is in a bucket that keeps versions: ", `the lifecycle rule "r" expires current objects`
	for name, c := range map[string]struct {
		responses
		want string
	}{
		"a plain bucket":             {responses{"versioning": "<VersioningConfiguration/>", "lifecycle": "NoSuchLifecycleConfiguration"}, ""},
		"the least rights":           {responses{}, ""},
		"nonsense":                   {responses{"other": "<html><p>hello"}, ""},
		"a null version":             {responses{"PUT": "x-amz-version-id: null"}, ""},
		"a marker":                   {responses{"DELETE": marker}, "allow the key to read the rules"},
		"a marker and nonsense":      {responses{"DELETE": marker, "other": "<html><p>hello"}, keeps},
		"a marker and listings":      {responses{"DELETE": marker, "other": oneObject}, keeps},
		"a marker and other errors":  {responses{"DELETE": marker, "other": "NoSuchKey"}, keeps},
		"a version from a put":       {responses{"PUT": versionID, "other": oneObject}, keeps},
		"a version from a get":       {responses{"GET": versionID}, keeps},
		"a version, really deleted":  {responses{"PUT": versionID, "DELETE": "x-other: 1"}, ""},
		"versioning":                 {responses{"versioning": versioned, "lifecycle": "NoSuchLifecycleConfiguration"}, "noncurrent versions, see"},
		"a lock":                     {responses{"object-lock": locked}, "Object Lock (retention in days: 30)"},
		"a lock and a rule":          {responses{"object-lock": locked, "DELETE": marker, "lifecycle": rule("", frees)}, ""},
		"a rule for the prefix":      {responses{"DELETE": marker, "lifecycle": rule("<Prefix>kafka/</Prefix>", frees)}, ""},
		"a rule for another prefix":  {responses{"DELETE": marker, "lifecycle": rule("<Prefix>kafka2/</Prefix>", frees+deletes)}, keeps},
		"a rule for a part":          {responses{"DELETE": marker, "lifecycle": rule("<Prefix>kafka/a</Prefix>", frees)}, keeps},
		"a rule for large objects":   {responses{"DELETE": marker, "lifecycle": rule("<And><ObjectSizeGreaterThan>9</ObjectSizeGreaterThan></And>", frees)}, keeps},
		"a rule for a tag":           {responses{"DELETE": marker, "lifecycle": rule("<Tag><Key>a</Key></Tag>", frees+deletes)}, keeps},
		"a rule that is off":         {responses{"DELETE": marker, "lifecycle": strings.Replace(rule("", frees+deletes), "Enabled", "Disabled", 1)}, keeps},
		"a rule that spares one":     {responses{"DELETE": marker, "lifecycle": strings.Replace(rule("", frees), "<NoncurrentDays>", "<NewerNoncurrentVersions>1</NewerNoncurrentVersions><NoncurrentDays>", 1)}, keeps},
		"expiry":                     {responses{"lifecycle": rule("<Prefix>k</Prefix>", deletes), "PUT": "x-amz-expiration: soon"}, expires},
		"expiry of a part":           {responses{"lifecycle": rule("<And><Prefix>kafka/a</Prefix></And>", deletes)}, expires},
		"expiry elsewhere, old form": {responses{"lifecycle": rule("", "<Prefix>logs/</Prefix>"+deletes)}, ""},
		"expiry in a response":       {responses{"PUT": "x-amz-expiration: soon"}, "a lifecycle rule expires current objects"},
		"expiry of markers":          {responses{"lifecycle": rule("", "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>")}, ""},
		"an archive class":           {responses{"lifecycle": movesTo("DEEP_ARCHIVE")}, "moves objects to an archive class"},
		"a class that can be read":   {responses{"lifecycle": movesTo("GLACIER_IR")}, ""},
		"hidden":                     {responses{"list-type": noObject, "versions": oldOne}, "is hidden by delete markers"},
		"expired generations":        {responses{"versions": oldOne}, ""},
		"empty":                      {responses{"list-type": noObject, "versions": "<ListVersionsResult/>"}, ""},
		"no listing":                 {responses{"list-type": "AccessDenied", "versions": oldOne}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			s, ctx := bucketAt(t, httptest.NewServer(c.responses)), t.Context()
			err := s.Put(ctx, "a", []byte{1})
			if c.responses["GET"] != "" {
				_, err = s.Get(ctx, "a", 0, 1)
			}
			if c.responses["DELETE"] != "" {
				err = errors.Join(err, s.Delete(ctx, "a"))
			}
			got := Concerns(ctx, s)
			if err != nil || len(got) != min(len(c.want), 1) || !strings.Contains(fmt.Sprint(got), c.want) {
				t.Errorf("%q, %v; want %q", got, err, c.want)
			}
			for _, concern := range Concerns(ctx, s) {
				if strings.Contains(concern.Next, "docs/") {
					t.Errorf("%q has a page, which a finding names by itself", concern.Next)
				}
			}
		})
	}
	if got := Concerns(t.Context(), NewDirectory(t.TempDir())); got != nil {
		t.Errorf("a directory: %q", got)
	}
}

func TestRulesAreRememberedWhileTheStoreFails(t *testing.T) {
	var rules atomic.Value
	s := bucketAt(t, httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		responses{"versioning": versioned, "lifecycle": rules.Load().(string)}.ServeHTTP(w, r)
	})))
	for _, step := range []struct {
		rules    string
		warnings int
	}{{rule("", frees), 0}, {"Trouble", 0}, {"AccessDenied", 1}, {rule("", frees), 0}, {"NoSuchLifecycleConfiguration", 1}} {
		rules.Store(step.rules)
		if got := Concerns(t.Context(), s); len(got) != step.warnings {
			t.Errorf("after %s: %q", step.rules, got)
		}
	}
}

// A backup must not look empty because a web server or a proxy's maintenance page has responded in place of the store.
func TestOnlyACompleteListingIsAccepted(t *testing.T) {
	for body, complete := range map[string]bool{
		noObject:  true,
		oneObject: true,
		"":        false,
		"OK":      false,

		"<html><body>Down for maintenance</body></html>":                       false,
		"<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>": false,
	} {
		s := bucketAt(t, httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, body) })))
		if err := s.List(t.Context(), "", func(string, int64) {}); (err == nil) != complete {
			t.Errorf("the response %q gives the error %v", body, err)
		}
	}
}

func TestObjectInAnArchiveClass(t *testing.T) {
	s := bucketAt(t, httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "<Error><Code>InvalidObjectState</Code></Error>", http.StatusForbidden)
	})))
	if _, err := s.Get(t.Context(), "a", 0, 1); !errors.Is(err, ErrUnreadable) || !strings.Contains(err.Error(), "is in an archive class") {
		t.Error(err)
	}
}

func TestConcurrentRequestsReuseConnections(t *testing.T) {
	const atOnce, rounds = 32, 6
	var arrived [rounds]sync.WaitGroup
	var requests atomic.Int32
	var opened atomic.Int32
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		round := &arrived[(requests.Add(1)-1)/atOnce]
		round.Done()
		round.Wait()
		fmt.Fprint(w, "x")
	}))
	server.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			opened.Add(1)
		}
	}
	for i := range arrived {
		arrived[i].Add(atOnce)
	}
	server.Start()
	s := bucketAt(t, server)
	for range rounds {
		var gets errgroup.Group
		for range atOnce {
			gets.Go(func() error {
				_, err := s.Get(t.Context(), "a", 0, 1)
				return err
			})
		}
		if err := gets.Wait(); err != nil {
			t.Fatal(err)
		}
	}
	if n := opened.Load(); n > 2*atOnce { // a request may begin just before a connection is idle
		t.Errorf("%d connections for %d requests at once", n, atOnce)
	}
}
