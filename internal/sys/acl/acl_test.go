package acl

import (
	"slices"
	"testing"
)

func TestAnOpenedMaskGivesOthersNothing(t *testing.T) {
	old := List{{Owner, 0o7, 0}, {User, 0o7, 5}, {OwnGroup, 0o7, 0}, {Group, 0o4, 9}, {Mask, 0o5, 0}, {Others, 0, 0}}
	if rights, found := old.Rights(User, 5); rights != 0o5 || !found {
		t.Errorf("under the mask, user 5 has %o", rights)
	}

	want := List{{Owner, 0o7, 0}, {User, 0o5, 5}, {OwnGroup, 0o5, 0}, {Group, 0o7, 9}, {Mask, 0o7, 0}, {Others, 0, 0}}
	if got := old.With(Entry{Group, 0o7, 9}); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
