package client

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
)

// oneGroup is a cluster that has stored one group.
type oneGroup struct {
	proxy.Cluster
	name string
}

func (c oneGroup) HasGroup(name string) bool { return name == c.name }

func TestGroupNamesAreReadAsInKafkaUnlessTheyAreStored(t *testing.T) {
	sent := &kmsg.DeleteGroupsRequest{Groups: []string{"büro", "b\xfcro", "caf\xe9"}}
	r := &Request{Conn: &Conn{Cluster: oneGroup{name: "caf\xe9"}}, Key: sent.Key(), Body: sent.AppendTo(nil)}
	got, err := r.Parse[*kmsg.DeleteGroupsRequest]()
	if err != nil {
		t.Fatal(err)
	}
	if want := []string{"büro", "b\ufffdro", "caf\xe9"}; !slices.Equal(got.Groups, want) {
		t.Errorf("the groups are %q, want %q", got.Groups, want)
	}
}
