package configs

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

func TestOnlyTheFirstMistakesAreReported(t *testing.T) {
	var text strings.Builder
	for i := range 90_000 {
		fmt.Fprintf(&text, "k%d: 1\n", i)
	}

	_, err := Load(write(t, text.String()), nil, nil)
	if !errors.Is(err, ErrUnknownKey) || strings.Count(err.Error(), "\n") != maxMistakes || !strings.Contains(err.Error(), "more mistakes") {
		t.Errorf("%.3000v", err)
	}
}
