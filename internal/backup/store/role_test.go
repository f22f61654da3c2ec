package store

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"lockstep/configs"
)

// roleServer fakes STS, the EKS Pod Identity agent and a bucket. An access key is named after the token that it was issued for.
func roleServer(ends time.Time) http.Handler {
	mux, expiry := http.NewServeMux(), ends.UTC().Format(time.RFC3339)
	mux.HandleFunc("POST /sts/", func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("Action") != "AssumeRoleWithWebIdentity" || r.FormValue("RoleArn") != testRole || r.FormValue("WebIdentityToken") == "refused" {
			http.Error(w, "<ErrorResponse><Error><Code>AccessDenied</Code></Error></ErrorResponse>", http.StatusForbidden)
			return
		}
		fmt.Fprintf(w, `<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>key-%s</AccessKeyId>
<SecretAccessKey>s</SecretAccessKey><SessionToken>session</SessionToken><Expiration>%s</Expiration></Credentials>
</AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`, r.FormValue("WebIdentityToken"), expiry)
	})
	mux.HandleFunc("GET /v1/credentials", func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") == "refused" {
			http.Error(w, "no", http.StatusForbidden)
			return
		}
		fmt.Fprintf(w, `{"AccessKeyId": "key-%s", "SecretAccessKey": "s", "Token": "session", "Expiration": %q}`, r.Header.Get("Authorization"), expiry)
	})
	mux.HandleFunc("PUT /acme/", func(w http.ResponseWriter, r *http.Request) {
		if !strings.Contains(r.Header.Get("Authorization"), "Credential=key-first/") || r.Header.Get("X-Amz-Security-Token") != "session" {
			http.Error(w, "<Error><Code>InvalidAccessKeyId</Code></Error>", http.StatusForbidden)
		}
	})
	return mux
}

const testRole = "arn:aws:iam::111122223333:role/backup"

// onlyVariables sets environment variables, and leaves the SDK no other source of credentials.
func onlyVariables(t *testing.T, server string, variables map[string]string) {
	for _, v := range os.Environ() {
		if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	t.Setenv("AWS_CONFIG_FILE", os.DevNull)
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", os.DevNull)
	t.Setenv("AWS_ENDPOINT_URL_STS", server+"/sts/")
	for name, value := range variables {
		t.Setenv(name, value)
	}
}

// onlyTo returns a client that can reach nothing else, whatever address the library chooses.
func onlyTo(server *httptest.Server) aws.HTTPClient {
	return awshttp.NewBuildableClient().WithTransportOptions(func(t *http.Transport) {
		t.Proxy = nil
		t.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
			if address != server.Listener.Addr().String() {
				return nil, fmt.Errorf("%s is not the test's server", address)
			}
			return new(net.Dialer).DialContext(ctx, network, address)
		}
	})
}

// The variables are those that EKS gives a pod.
func TestRole(t *testing.T) {
	ends, token := time.Now().Add(time.Hour), filepath.Join(t.TempDir(), "token")
	server := httptest.NewServer(roleServer(ends))
	defer server.Close()
	cfg := configs.S3{Endpoint: server.URL, Region: "eu-west-1", Role: true}
	for name, variables := range map[string]map[string]string{
		"web identity": {"AWS_ROLE_ARN": testRole, "AWS_WEB_IDENTITY_TOKEN_FILE": token, "AWS_STS_REGIONAL_ENDPOINTS": "regional"},
		"pod identity": {"AWS_CONTAINER_CREDENTIALS_FULL_URI": server.URL + "/v1/credentials", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": token},
	} {
		t.Run(name, func(t *testing.T) {
			onlyVariables(t, server.URL, variables)
			rotate := func(to string) {
				if err := os.WriteFile(token, []byte(to), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			role, s := &credentials{cfg, cfg.Region, onlyTo(server)}, newS3("acme", "", cfg)
			s.client = s3.New(s.client.Options(), func(o *s3.Options) { o.Credentials = aws.NewCredentialsCache(role) })
			rotate("refused")
			if err := s.Put(t.Context(), "a", nil); err == nil || !strings.HasPrefix(err.Error(), "backup.s3.role: ") {
				t.Errorf("with a token that is refused: %v", err)
			}
			rotate("first")
			if err := s.Put(t.Context(), "a", nil); err != nil {
				t.Error(err)
			}
			rotate("second")
			got, err := role.Retrieve(t.Context())
			if err != nil || got.AccessKeyID != "key-second" || !got.CanExpire || ends.Sub(got.Expires) < renewalMargin || time.Until(got.Expires) < 30*time.Minute {
				t.Errorf("%s is used until %s, and ends at %s: %v", got.AccessKeyID, got.Expires, ends, err)
			}
		})
	}
}

// hangingClient never responds. The SDK's request outlives the call, so the test must end it.
type hangingClient chan struct{}

func (s hangingClient) Do(*http.Request) (*http.Response, error) {
	<-s
	return nil, &aws.RequestCanceledError{Err: context.Canceled}
}

func TestRequestForARoleEnds(t *testing.T) {
	token := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(token, []byte("first"), 0o600); err != nil {
		t.Fatal(err)
	}
	onlyVariables(t, "http://127.0.0.1", map[string]string{"AWS_ROLE_ARN": testRole, "AWS_WEB_IDENTITY_TOKEN_FILE": token})
	synctest.Test(t, func(t *testing.T) {
		sts := make(hangingClient)
		defer close(sts)
		role := &credentials{configs.S3{Role: true}, "eu-west-1", sts}
		if _, err := role.Retrieve(t.Context()); err == nil || !strings.Contains(err.Error(), "deadline exceeded") {
			t.Error(err)
		}
	})
}
