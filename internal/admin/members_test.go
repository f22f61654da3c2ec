package admin

import (
	"context"
	"errors"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"

	"lockstep/internal/sys/finding"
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

func TestRefusalHasTheKindOfItsCause(t *testing.T) {
	for want, refusal := range map[finding.Kind]error{
		finding.TwoClusters: finding.Mark(finding.TwoClusters, errors.New("any words")),
		"":                  errors.New("no majority"),
	} {
		s := httptest.NewServer(handleChange(func(context.Context, url.Values) ([]string, error) { return nil, refusal }))
		_, _, err := NewClient(nil).Status(t.Context(), s.Listener.Addr().String())
		s.Close()

		if got, ok := errors.AsType[*ResponseError](err); !ok || got.Kind != want {
			t.Errorf("%q arrives as %#v", refusal, err)
		}
	}
}
