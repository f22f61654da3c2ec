package kafkawire

import "testing"

func TestTopicNamesCollideAsTheyFold(t *testing.T) {
	names := []string{"", "a.b", "a_b", "a-b", "a.c", "a.b.", "a_b.", "_._", "..."}
	for _, a := range names {
		for _, b := range names {
			if want := a != b && FoldTopicName(a) == FoldTopicName(b); TopicNamesCollide(a, b) != want {
				t.Errorf("%q and %q: want %t", a, b, want)
			}
		}
	}
}
