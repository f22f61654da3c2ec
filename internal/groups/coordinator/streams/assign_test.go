package streams

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
)

func threadOf(id, process string) *consumers.ModernMember {
	return &consumers.ModernMember{ID: id, Streams: &consumers.StreamsMember{Process: process, Endpoint: consumers.Endpoint{Host: process}}}
}

// owners checks the targets, and returns the owner of each active task.
func owners(t *testing.T, p *Plan, members []*consumers.ModernMember, standbys int) map[fsm.TP]string {
	t.Helper()
	active, copies, processes := make(map[fsm.TP]string), make(map[fsm.TP][]string), make(map[string]bool)
	var loads []int
	for _, m := range members {
		processes[m.Streams.Process], loads = true, append(loads, 0)
		for _, task := range m.Target {
			if slices.Contains(copies[ActiveOf(task)], m.Streams.Process) || active[task] != "" {
				t.Fatalf("%v is in process %s twice, or has two owners", task, m.Streams.Process)
			}
			if copies[ActiveOf(task)] = append(copies[ActiveOf(task)], m.Streams.Process); task == ActiveOf(task) {
				active[task] = m.ID
				loads[len(loads)-1]++
			}
		}
	}
	for i, s := range p.subtopologies {
		want := 1 + min(len(s.StateChangelogTopics), 1)*min(standbys, len(processes)-1)
		for n := range p.taskCount(i) {
			if task := activeTask(i, n); active[task] == "" || len(copies[task]) != want {
				t.Fatalf("%v is active at %q, and in the processes %v; want %d copies", task, active[task], copies[task], want)
			}
		}
	}
	if slices.Max(loads) > slices.Min(loads)+1 {
		t.Fatalf("the members have %v active tasks", loads)
	}
	return active
}

// Members come and go. No more active tasks move than an even division needs.
func TestAssignorKeepsItsProperties(t *testing.T) {
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 62))
		var parts []subtopology
		for i := range 1 + rng.IntN(4) {
			n := 1 + rng.IntN(12)
			parts = append(parts, part(fmt.Sprint(i), fmt.Sprint("t", n), "", []string{"", fmt.Sprint("c", n)}[rng.IntN(2)], false))
		}
		p, standbys := planOf(t, parts...), rng.IntN(3)
		var members []*consumers.ModernMember
		var before map[fsm.TP]string
		for step := range 30 {
			changed := fmt.Sprint("m", step)
			if i := rng.IntN(8); i < len(members) && len(members) > 1 {
				changed = members[i].ID
				members = slices.Delete(members, i, i+1)
			} else {
				members = append(members, threadOf(changed, fmt.Sprint("p", rng.IntN(4))))
			}
			p.Assign(members, standbys)
			uncounted := -p.TaskCount(members, standbys)
			for _, m := range members {
				uncounted += len(m.Target)
			}
			if uncounted != 0 {
				t.Fatalf("seed %d: %d more tasks are assigned than counted", seed, uncounted)
			}
			now := owners(t, p, members, standbys)
			for task, was := range before {
				if now[task] != was && was != changed && now[task] != changed {
					t.Fatalf("seed %d: %v moves from %s to %s, because %s has come or gone", seed, task, was, now[task], changed)
				}
			}
			before = now
			expectAtRest(t, p, members, standbys)
		}
	}
}

// expectAtRest runs the assignor again, and checks that no task moves.
func expectAtRest(t *testing.T, p *Plan, members []*consumers.ModernMember, standbys int) {
	t.Helper()
	targets := func() (all [][]fsm.TP) {
		for _, m := range members {
			all = append(all, m.Target)
		}
		return all
	}

	before := targets()
	p.Assign(members, standbys)
	if !slices.EqualFunc(before, targets(), slices.Equal) {
		t.Fatalf("%v becomes %v without a cause", before, targets())
	}
}

func TestStandbyTakesOver(t *testing.T) {
	p := planOf(t, part("0", "t3", "", "c3", false))
	for gone := range 3 {
		members := []*consumers.ModernMember{threadOf("a", "a"), threadOf("b", "b"), threadOf("c", "c")}
		p.Assign(members, 1)
		task := members[gone].Target[0]
		standby := slices.IndexFunc(members, func(m *consumers.ModernMember) bool { return slices.Contains(m.Target, standbyOf(task)) })
		want := members[standby].ID
		members = slices.Delete(members, gone, gone+1)
		p.Assign(members, 1)
		if owners(t, p, members, 1)[task] != want {
			t.Errorf("%v does not go to %s, which has its state", task, want)
		}
	}
}
