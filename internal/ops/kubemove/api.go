package kubemove

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"time"
)

// API is Kubernetes' API server, for one namespace.
type API struct {
	URL, Namespace string
	TokenFile      string // read for each request, because Kubernetes renews it
	Client         *http.Client
}

const account = "/var/run/secrets/kubernetes.io/serviceaccount/"

// InPod returns the API server as the pod's service account reaches it.
func InPod() (*API, error) {
	ca, errCA := os.ReadFile(account + "ca.crt")
	namespace, err := os.ReadFile(account + "namespace")
	if err = cmp.Or(errCA, err); err != nil {
		return nil, fmt.Errorf("this command is for the Helm chart's Jobs: set takeover.service there: %w", err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	return &API{
		URL:       "https://" + net.JoinHostPort(os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT")),
		Namespace: string(namespace), TokenFile: account + "token",
		Client: &http.Client{Timeout: time.Minute, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}}},
	}, nil
}

// errNotFound is returned for HTTP 404.
var errNotFound = errors.New("it does not exist")

// groups has the API paths of the kinds that are not in the core group.
var groups = map[string]string{"networkpolicies": "/apis/networking.k8s.io/v1", "endpointslices": "/apis/discovery.k8s.io/v1"}

// object is a manifest, or a part of one.
type object = map[string]any

// do sends one request. path is KIND, KIND/NAME or KIND?QUERY. The body of a PATCH is a merge patch.
func (a *API) do(ctx context.Context, method, path string, body, into any) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("%s %s at Kubernetes' API: %w", method, path, err)
		}
	}()
	var raw []byte
	if body != nil {
		if raw, err = json.Marshal(body); err != nil {
			return err
		}
	}
	token, err := os.ReadFile(a.TokenFile)
	if err != nil {
		return err
	}
	kind := path[:strings.IndexAny(path+"/", "/?")]
	req, err := http.NewRequestWithContext(ctx, method, a.URL+cmp.Or(groups[kind], "/api/v1")+"/namespaces/"+a.Namespace+"/"+path, bytes.NewReader(raw))
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+string(token))
	req.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		req.Header.Set("Content-Type", "application/merge-patch+json")
	}
	resp, err := a.Client.Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }() // it was only read
	switch {
	case resp.StatusCode == http.StatusNotFound:
		return errNotFound
	case resp.StatusCode >= http.StatusMultipleChoices:
		var status struct{ Message string }
		_ = json.NewDecoder(io.LimitReader(resp.Body, 1<<16)).Decode(&status) // the code says enough without it
		return fmt.Errorf("%s: %s", resp.Status, status.Message)
	case into == nil:
		return nil
	}
	return json.NewDecoder(resp.Body).Decode(into)
}

func get[T any](ctx context.Context, a *API, path string) (v T, err error) {
	err = a.do(ctx, http.MethodGet, path, nil, &v)
	return v, err
}

func list[T any](ctx context.Context, a *API, path string) ([]T, error) {
	all, err := get[struct{ Items []T }](ctx, a, path)
	return all.Items, err
}

// remove succeeds if the object is gone already.
func (a *API) remove(ctx context.Context, path string, options any) error {
	if err := a.do(ctx, http.MethodDelete, path, options, nil); !errors.Is(err, errNotFound) {
		return err
	}
	return nil
}
