package admin

import (
	"context"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
)

// An accepted request returns its warnings.
func TestOrderAnswerHasWarnings(t *testing.T) {
	want := []string{"node 2 is away"}
	srv := httptest.NewServer(handleChange(func(context.Context, url.Values) ([]string, error) { return want, nil }))
	defer srv.Close()
	c := NewClient(nil)
	defer c.Close()
	got, err := c.ChangeMember(t.Context(), strings.TrimPrefix(srv.URL, "http://"), MemberChange{Action: MemberRemove, Node: 3})
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("answered %q, %v", got, err)
	}
}
