package saved

import "testing"

func TestLastValuesInAPeersGapAreSaved(t *testing.T) {
	for _, served := range []int64{0, 7} {
		s := newScene(t, "a bcd ef g", "a _ _ _ _ _ g")
		s.committed.Served = served
		s.onlyHere.Add(2, 3)
		s.onlyHere.Add(4, 6)

		s.mustSave(SaveFew).wantSaved("cef")
	}
}

func TestLastValueThatThePeerHasIsNotSaved(t *testing.T) {
	s := newScene(t, "a b c", "a b c")
	s.onlyHere.Add(0, 3)

	s.mustSave(SaveFew).wantSaved("")
}

func TestNothingIsDeletedWhileKeysCannotBeCompared(t *testing.T) {
	s := newScene(t, "a b", "a b")
	s.committed.Served, s.peer = 2, nil

	if err := s.save(SaveFew); err == nil {
		t.Error("the search has ended")
	}
}
