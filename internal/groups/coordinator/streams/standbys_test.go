package streams

import (
	"fmt"
	"slices"
	"testing"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
)

// application has one standby for each task.
type application struct {
	plan    *Plan
	threads int
	members []*consumers.ModernMember
}

func newApplication(t *testing.T, tasks, threads int) *application {
	return &application{plan: planOf(t, part("0", fmt.Sprint("t", tasks), "", fmt.Sprint("c", tasks), false)), threads: threads}
}

func (a *application) start(process int) {
	for i := range a.threads {
		a.members = append(a.members, threadOf(fmt.Sprint(process, "-", i), fmt.Sprint(process)))
	}
}

func (a *application) stop(process int) {
	a.members = slices.DeleteFunc(a.members, func(m *consumers.ModernMember) bool { return m.Streams.Process == fmt.Sprint(process) })
}

// assign returns how many active tasks have gone to a member without their state.
func (a *application) assign() (cold int) {
	before := make(map[string][]fsm.TP)
	for _, m := range a.members {
		before[m.ID] = m.Target
	}

	a.plan.Assign(a.members, 1)
	for _, m := range a.members {
		for _, task := range m.Target {
			if task == ActiveOf(task) && !slices.Contains(before[m.ID], task) && !slices.Contains(before[m.ID], standbyOf(task)) {
				cold++
			}
		}
	}
	return cold
}

func TestTasksContinueAtTheirStandbysInARollingRestart(t *testing.T) {
	for _, c := range []struct{ processes, threads, tasks int }{{4, 1, 12}, {3, 1, 24}, {3, 2, 24}, {4, 1, 16}, {5, 3, 30}, {6, 1, 6}} {
		a := newApplication(t, c.tasks, c.threads)
		for process := range c.processes {
			a.start(process)
		}
		a.assign()

		for round := range 2 * c.processes {
			a.stop(round % c.processes)
			if cold := a.assign(); cold > 0 {
				t.Errorf("%+v, round %d: %d tasks go where their state is not", c, round, cold)
			}

			a.start(round % c.processes)
			a.assign()
		}
	}
}

func TestStandbysAreBalanced(t *testing.T) {
	for tasks := 1; tasks < 50; tasks += 3 {
		a := newApplication(t, tasks, 1+tasks%2)
		for process := range 7 {
			a.start(process)
			a.assign()

			var loads []int
			for _, m := range a.members {
				loads = append(loads, len(m.Target))
			}
			if slices.Max(loads) > 2*tasks/len(loads)+2 {
				t.Errorf("%d tasks: the members have %v", tasks, loads)
			}
		}
	}
}

func TestTaskGoesToAnotherThreadBesideItsStandby(t *testing.T) {
	members := []*consumers.ModernMember{threadOf("a", "a"), threadOf("b1", "b"), threadOf("b2", "b")}
	members[1].Target = []fsm.TP{activeTask(0, 0), standbyOf(activeTask(0, 1))}

	p := planOf(t, part("0", "t2", "", "c2", false))
	p.Assign(members, 1)
	if got := owners(t, p, members, 1)[activeTask(0, 1)]; got != "b2" {
		t.Errorf("the task goes to %s", got)
	}
}
