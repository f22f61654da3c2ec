package doctor

import (
	"errors"
	"strings"
	"testing"
)

func TestTimeToCopySaysWhatItAssumes(t *testing.T) {
	for want, m := range map[string]Move{
		"about 85 min, assuming 100":            {Topics: []MovedTopic{{Bytes: 250 << 30}, {Bytes: 250 << 30}}},
		"about 17 min, assuming 100":            {Topics: []MovedTopic{{Bytes: 1 << 30, Batches: 1e7}}},
		"about 33 min, assuming 100":            {Topics: []MovedTopic{{Fillers: 1e10}}},
		"about 4.4 h, assuming 32":              {Topics: []MovedTopic{{Bytes: 500 << 30}}, CopyRate: 32 << 20},
		"is not known, because topic a was not": {Topics: []MovedTopic{{Name: "a", Err: errors.New("denied")}}},
	} {
		if got := m.copyTime(); len(got) != 1 || !strings.Contains(got[0].What, want) {
			t.Errorf("%+v, want %q", got, want)
		}
	}
}
