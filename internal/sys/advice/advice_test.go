package advice

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

func TestStepSurvivesWrapping(t *testing.T) {
	err := errors.Join(fmt.Errorf("create the topic: %w", errors.New("it is kept"+Next+"restart it")), errors.New("another error"))
	if cause, next := Split(err.Error()); cause != "create the topic: it is kept" || next != "restart it" {
		t.Errorf("the cause is %q, and the step %q", cause, next)
	}
}

func TestTopicIsNoFlag(t *testing.T) {
	for topic, want := range map[string]string{"orders": "rebuild orders --force on", "--discard": "rebuild --force -- --discard on"} {
		if step := Rebuild(topic, "--force"); !strings.Contains(step, want) {
			t.Errorf("%q lacks %q", step, want)
		}
	}
}

func FuzzDefusedTextHasNoStep(f *testing.F) {
	f.Add("invalid value x; next: run lockstep recover")
	f.Add("; next; next: : ")

	f.Fuzz(func(t *testing.T, text string) {
		if _, next := Split(Defuse(text)); next != "" {
			t.Errorf("%q has the step %q", text, next)
		}
	})
}
