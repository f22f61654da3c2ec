package backup

import (
	"maps"
	"regexp"
	"strings"
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/format"
	"lockstep/internal/backup/restore"
)

// play runs a script on a cluster without topics, and returns the time of the point that it marks.
//
//	+a  create a topic, with records    ~a  create it empty    -a  delete it
//	.   take a point                    !   take a point, and mark it
//	1h  let time pass
func (w *world) play(u *Uploader, script string) (marked time.Time) {
	clear(w.topics)
	for word := range strings.FieldsSeq(script) {
		switch name := word[1:]; word[0] {
		case '+':
			tp := fsm.TP{Topic: w.create(name, 1, map[string]string{"cleanup.policy": "compact"})} // one record in each batch
			for range 5 {
				w.write(tp, nil)
			}
		case '~':
			w.create(name, 1, nil)
		case '-':
			maps.DeleteFunc(w.topics, func(_ uint64, t format.Topic) bool { return t.Name == name })
			w.version++
		case '.':
			w.catchUp(u)
		case '!':
			marked = w.catchUp(u).point.Time()
		default:
			w.nowMs += must(time.ParseDuration(word)).Milliseconds()
		}
	}
	return marked
}

var advisedTime = regexp.MustCompile(`--at (\S+Z)`)

func TestRestoreAllLeadsToThePointBeforeAMassDeletion(t *testing.T) {
	for name, script := range map[string]string{
		"at once":                     "+a . +b ! -a -b .",
		"over several points":         "+a +b +c ! 50m -a . 9m -b . 9m -c .",
		"internal topics remain":      "+a +b +_schemas +connect-offsets +app-store-changelog ! -a -b .",
		"one topic remains":           "+a +b +c ! -a . -b .",
		"clients create them again":   "+a +b ! -a ~a . -b ~b .",
		"and these are deleted again": "+a +b ! -a -b . ~a ~b ~c . 30m -a -b -c .",
		"days ago":                    "+a +b +_schemas ! -a -b . 72h .",
		"after a deletion on purpose": "+a +b +old . -old ! 30m -a -b .",
		"among short-lived topics":    "+a +b ~t1 . -t1 ~t2 . -t2 ~t3 ! -a -t3 ~t4 . -b -t4 ~t5 . -t5 .",
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 1)
			_, a := newMemoryStore()
			before := w.play(newUploader(a, w), script)

			_, _, err := restore.MakePlan(t.Context(), a, restore.Request{}, restore.Target{})
			if err == nil {
				t.Fatal("the point after the deletion is taken")
			}
			advised := advisedTime.FindAllStringSubmatch(err.Error(), -1)
			if len(advised) < 2 || advised[0][1] != archive.FormatTime(before) {
				t.Fatalf("%v; want --at %s first", err, archive.FormatTime(before))
			}

			p, _, err := restore.MakePlan(t.Context(), a, restore.Request{At: before}, restore.Target{})
			if err != nil || len(p.Topics) < 2 || p.Topics[0].Offsets != 5 || p.Topics[1].Offsets != 5 {
				t.Errorf("the point before: %+v, %v", p, err)
			}

			last := must(time.Parse(time.RFC3339, advised[len(advised)-1][1]))
			p, _, err = restore.MakePlan(t.Context(), a, restore.Request{At: last}, restore.Target{})
			if err != nil || len(p.Topics) != len(w.topics) || !strings.Contains(strings.Join(p.Warnings, "\n"), advised[0][0]) {
				t.Errorf("the last point, on purpose: %+v, %v", p, err)
			}
		})
	}
}

func TestRestoreAllTakesTheLastPointAfterOtherDeletions(t *testing.T) {
	for name, c := range map[string]struct{ script, named string }{
		"half of the topics":   {"+a +b ! -a .", "has a (5 offsets)"},
		"internal topics":      {"+a +_x +_y ! -_x -_y .", "has _x, _y (10 offsets)"},
		"most, but days ago":   {"+a +b +c . -a -b . 72h +d .", ""},
		"all, but all is back": {"+a +b . -a -b . +a +b .", ""},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 1)
			_, a := newMemoryStore()
			before := w.play(newUploader(a, w), c.script)

			p, _, err := restore.MakePlan(t.Context(), a, restore.Request{}, restore.Target{})
			if err != nil || len(p.Topics) != len(w.topics) {
				t.Fatalf("%+v, %v", p, err)
			}

			warnings := strings.Join(p.Warnings, "\n")
			if c.named == "" && strings.Contains(warnings, "deleted") {
				t.Errorf("no deletion matters, but: %s", warnings)
			}
			if want := "--at " + archive.FormatTime(before) + " " + c.named; c.named != "" && !strings.Contains(warnings, want) {
				t.Errorf("%s; want %s", warnings, want)
			}
		})
	}
}
