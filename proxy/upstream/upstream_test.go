package upstream

import "testing"

// TestLinkIsBusyWhileItPassesOn: a probe then waits for the client that takes the response
// slowly, and not for the broker.
func TestLinkIsBusyWhileItPassesOn(t *testing.T) {
	question, wanted := &Call{Internal: true}, &Call{}
	for _, tc := range []struct {
		name string
		link *link
		want bool
	}{
		{"none", nil, false},
		{"idle", &link{}, false},
		{"questions only", &link{pending: []*Call{question, question}}, false},
		{"a call of the client's", &link{pending: []*Call{question, wanted}}, true},
		{"an answer under way", &link{passing: true}, true},
	} {
		u := &Conn{current: tc.link}
		if got := u.Busy(); got != tc.want {
			t.Errorf("%s: %v", tc.name, got)
		}
	}
}
