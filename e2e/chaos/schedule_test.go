//go:build e2e

package chaos

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

// chaosConfig is what decides a run, but for the interleaving.
type chaosConfig struct {
	Seed     uint64        `json:"seed"`
	Duration time.Duration `json:"duration"`
	Broker   string        `json:"broker"`             // embedded, weak, kafka, or a command
	Load     float64       `json:"load"`               // times the usual 400 batches a second
	Faults   string        `json:"faults"`             // a regular expression; the others are left out
	Every    time.Duration `json:"every"`              // from one fault to the next; 0: at random
	Poll     time.Duration `json:"poll"`               // a consumer's pause between fetches
	Witness  bool          `json:"witness,omitempty"`  // node 3 has no broker
	Backup   bool          `json:"backup,omitempty"`   // one is written, and its points are checked
	Segments bool          `json:"segments,omitempty"` // new replicas are written as segment files
	Steps    []step        `json:"steps"`
}

func chaosFromEnv(t *testing.T) (cfg chaosConfig) {
	t.Helper()
	if path := os.Getenv("CHAOS_SCHEDULE"); path != "" {
		raw, err := os.ReadFile(path)
		if err == nil {
			err = json.Unmarshal(raw, &cfg)
		}
		if err != nil {
			t.Fatalf("CHAOS_SCHEDULE: %v", err)
		}
		return cfg
	}
	cfg.Seed, cfg.Broker = uint64(time.Now().UnixNano()%1_000_000), harness.EnvOr("CHAOS_BROKER", "embedded")
	var err error
	if s := os.Getenv("CHAOS_SEED"); s != "" {
		if cfg.Seed, err = strconv.ParseUint(s, 10, 64); err != nil {
			t.Fatalf("CHAOS_SEED=%q: want a number: %v", s, err)
		}
	}
	if cfg.Duration, err = time.ParseDuration(harness.EnvOr("CHAOS_DURATION", "60s")); err != nil {
		t.Fatalf("CHAOS_DURATION: %v", err)
	}
	if cfg.Every, err = time.ParseDuration(harness.EnvOr("CHAOS_EVERY", "0s")); err != nil {
		t.Fatalf("CHAOS_EVERY: %v", err)
	}
	if cfg.Poll, err = time.ParseDuration(harness.EnvOr("CHAOS_POLL", "0s")); err != nil {
		t.Fatalf("CHAOS_POLL: %v", err)
	}
	load := harness.EnvOr("CHAOS_LOAD", "1")
	if cfg.Load, err = strconv.ParseFloat(load, 64); err != nil || !(cfg.Load >= 0.1 && cfg.Load <= 1000) {
		t.Fatalf("CHAOS_LOAD=%q: want a number from 0.1 to 1000", load)
	}
	cfg.Faults, cfg.Backup = os.Getenv("CHAOS_FAULTS"), harness.EnvInt(t, "CHAOS_BACKUP", 0) > 0
	if cfg.Witness, err = strconv.ParseBool(harness.EnvOr("CHAOS_WITNESS", "0")); err != nil {
		t.Fatalf("CHAOS_WITNESS: want 1 or 0: %v", err)
	}
	if cfg.Segments, err = strconv.ParseBool(harness.EnvOr("CHAOS_SEGMENTS", "0")); err != nil {
		t.Fatalf("CHAOS_SEGMENTS: want 1 or 0: %v", err)
	}
	if cfg.Segments && cfg.Broker != "kafka" {
		t.Fatal("SEGMENTS=1 needs BROKER=kafka: no other broker loads segment files")
	}
	if _, err := regexp.Compile(cfg.Faults); err != nil {
		t.Fatalf("CHAOS_FAULTS: %v", err)
	}
	if len(cfg.kinds()) == 0 {
		t.Fatalf("CHAOS_FAULTS=%s: no fault of brokers %q has such a name", cfg.Faults, cfg.Broker)
	}
	cfg.Steps = chaosSchedule(cfg)
	return cfg
}

// fake says whether the brokers are the demo's, which forget producers on kill -9.
func (c *chaosConfig) fake() bool { return c.Broker == "embedded" || c.Broker == "weak" }

// compacts says whether the brokers are known to compact, and to take changes of settings.
func (c *chaosConfig) compacts() bool { return c.Broker == "embedded" || c.Broker == "kafka" }

func (c *chaosConfig) weak() string {
	if c.Broker == "weak" {
		return "all"
	}
	return ""
}

func (c *chaosConfig) other() string {
	if c.fake() || c.Broker == "kafka" {
		return ""
	}
	return c.Broker
}

// kinds returns the names of the faults that a run may have.
func (c *chaosConfig) kinds() (names []string) {
	wanted := regexp.MustCompile(c.Faults)
	for _, k := range chaosKinds {
		if k.alone != nil && !c.Witness || k.segments && !c.Segments {
			continue
		}
		if (!k.realOnly || !c.fake()) && (!k.alters || c.compacts()) && (wanted.MatchString(k.name) || k.name == backUpBroker && wanted.MatchString(restoreBroker)) {
			names = append(names, k.name)
		}
	}
	return names
}

// deck deals the kinds of a schedule's faults.
type deck struct {
	cfg   chaosConfig
	rnd   *rand.Rand
	left  []string
	dealt map[string]bool
}

// next returns the kind of a fault that begins at a time: a fixed one that is due, or else any,
// each once before any comes again. It returns nil if none may come now.
func (d *deck) next(at time.Duration) *chaosKind {
	all := d.cfg.kinds()
	for _, name := range all {
		if k := chaosKindOf(name); k.fixed != nil && !d.dealt[name] && at.Seconds() >= *k.fixed*min(d.cfg.Duration, time.Minute).Seconds() {
			d.dealt[name] = true
			return k
		}
	}
	if len(d.left) == 0 {
		for _, i := range d.rnd.Perm(len(all)) {
			// A fixed kind has had its turn in the first round.
			if k := chaosKindOf(all[i]); d.dealt[k.name] && !k.once || !d.dealt[k.name] && k.fixed == nil {
				d.left = append(d.left, k.name)
			}
		}
	}
	if len(d.left) == 0 {
		return nil
	}
	k := chaosKindOf(d.left[0])
	d.left, d.dealt[k.name] = d.left[1:], true
	return k
}

// chaosSchedule draws faults of 2 to 7 s. A third begin before the one before
// is over; one in ten lasts until the end, but none that takes all nodes.
func chaosSchedule(cfg chaosConfig) (steps []step) {
	rnd := rand.New(rand.NewPCG(cfg.Seed, 1))
	kinds := deck{cfg: cfg, rnd: rnd, dealt: map[string]bool{}}
	var quiet time.Duration // when the faults so far are over
	for at := 2 * time.Second; at < cfg.Duration; {
		k := kinds.next(at)
		if k == nil {
			at += time.Second
			continue
		}
		if k.fixed != nil {
			at = max(at, quiet+time.Second)
		}
		s := step{At: at, Kind: k.name, Lasts: cmp.Or(k.lasts, 2*time.Second+time.Duration(rnd.IntN(5000))*time.Millisecond)}
		if at+s.Lasts > cfg.Duration {
			break
		}
		s.Target = fmt.Sprintf("node:%d", 1+rnd.IntN(3))
		if rnd.IntN(2) == 0 {
			s.Target = fmt.Sprintf("leader:%d", rnd.IntN(3))
		}
		switch pause := time.Duration(1000+rnd.IntN(3000)) * time.Millisecond; {
		case cfg.Every > 0:
			at += cfg.Every
		case k.fixed != nil:
			at += s.Lasts + time.Second
		case rnd.IntN(10) == 0 && at > cfg.Duration*3/4 && !k.everyNode:
			s.Lasts = 0
			at += pause
		case rnd.IntN(3) == 0:
			at += s.Lasts / 2
		default:
			at += s.Lasts + pause
		}
		steps, quiet = append(steps, s), max(quiet, s.At+s.Lasts)
	}
	return steps
}

// TestChaosSchedule: the same seed gives the same faults, another one others;
// all lie within the time, and a minute brings many kinds.
func TestChaosSchedule(t *testing.T) {
	seen := map[string]bool{}
	for seed := range uint64(50) {
		cfg := chaosConfig{Seed: seed, Duration: time.Minute, Broker: "embedded"}
		a, b := chaosSchedule(cfg), chaosSchedule(cfg)
		if !slices.Equal(a, b) {
			t.Fatalf("seed %d gives two schedules", seed)
		}
		raw, err := json.Marshal(a)
		if err != nil {
			t.Fatal(err)
		}
		if seen[string(raw)] {
			t.Errorf("seed %d gives the schedule of another", seed)
		}
		seen[string(raw)] = true
		if len(a) < 6 {
			t.Errorf("seed %d gives %d faults in a minute", seed, len(a))
		}
		for _, k := range chaosKinds {
			if k.fixed != nil && k.alone == nil && !k.segments && !slices.ContainsFunc(a, func(s step) bool { return s.Kind == k.name }) {
				t.Errorf("seed %d gives no %s", seed, k.name)
			}
		}
		for _, s := range a {
			k := chaosKindOf(s.Kind)
			if k == nil || k.realOnly || k.alone != nil || s.At+s.Lasts > cfg.Duration {
				t.Errorf("seed %d: %+v", seed, s)
			}
		}
	}
}

// TestChaosScheduleWithSegments: a run of two minutes has a refill if, and only if, it can be loaded.
func TestChaosScheduleWithSegments(t *testing.T) {
	for seed := range uint64(200) {
		cfg := chaosConfig{Seed: seed, Duration: 2 * time.Minute, Broker: "kafka", Segments: seed%2 == 0}
		has := slices.ContainsFunc(chaosSchedule(cfg), func(s step) bool { return chaosKindOf(s.Kind).segments })
		if has != cfg.Segments {
			t.Errorf("seed %d: segments %t, and a fault for them %t", seed, cfg.Segments, has)
		}
	}
}

// TestChaosScheduleOfOneKind: a restore comes with its backup, and a kind that may come once does.
func TestChaosScheduleOfOneKind(t *testing.T) {
	for faults, want := range map[string][]string{"wipe": {"wipe-broker"}, "restore": {backUpBroker, restoreBroker}} {
		var got []string
		for _, s := range chaosSchedule(chaosConfig{Duration: time.Minute, Broker: "kafka", Faults: faults}) {
			got = append(got, s.Kind)
		}
		if got = slices.Compact(got); !slices.Equal(got, want) {
			t.Errorf("FAULTS=%s gives %v, want %v", faults, got, want)
		}
	}
}

// smallest takes parts out of a list as long as what is left still fails
// (delta debugging, from halves to single elements).
func smallest[E any](list []E, fails func([]E) bool) []E {
	for size := (len(list) + 1) / 2; size >= 1; {
		took := false
		for from := 0; from < len(list); {
			rest := append(slices.Clone(list[:from]), list[min(len(list), from+size):]...)
			if fails(rest) {
				list, took = rest, true
			} else {
				from += size
			}
		}
		if !took || size == 1 {
			size /= 2
		}
	}
	return list
}

// TestSmallest: what is left is what it takes to fail.
func TestSmallest(t *testing.T) {
	for _, guilty := range [][]int{{0}, {9}, {3, 4}, {0, 5, 9}, {0, 1, 2, 3, 4, 5, 6, 7, 8, 9}} {
		runs := 0
		got := smallest([]int{0, 1, 2, 3, 4, 5, 6, 7, 8, 9}, func(rest []int) bool {
			runs++
			return !slices.ContainsFunc(guilty, func(g int) bool { return !slices.Contains(rest, g) })
		})
		if !slices.Equal(got, guilty) {
			t.Errorf("of %v %v is left", guilty, got)
		}
		if runs > 100 {
			t.Errorf("%d runs for %v", runs, guilty)
		}
	}
}

// TestChaosScheduleEnds: nothing that takes all nodes lasts until the end, for
// nothing could come after it.
func TestChaosScheduleEnds(t *testing.T) {
	untilEnd := 0
	for seed := range uint64(500) {
		for _, s := range chaosSchedule(chaosConfig{Seed: seed, Duration: 2 * time.Minute, Broker: "kafka"}) {
			if s.Lasts > 0 {
				continue
			}
			untilEnd++
			if chaosKindOf(s.Kind).everyNode {
				t.Errorf("seed %d: %+v", seed, s)
			}
		}
	}
	if untilEnd == 0 {
		t.Error("no fault lasts until the end")
	}
}
