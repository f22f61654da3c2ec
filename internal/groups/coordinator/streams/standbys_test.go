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
	members []*consumers.EpochMember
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
	a.members = slices.DeleteFunc(a.members, func(m *consumers.EpochMember) bool { return m.Streams.Process == fmt.Sprint(process) })
}

// assign returns how many tasks have gone to a member without their state.
func (a *application) assign() (active, standby int) {
	before := make(map[string][]fsm.TP)
	for _, m := range a.members {
		before[m.ID] = m.Target
	}

	a.plan.Assign(a.members, 1)
	for _, m := range a.members {
		for _, task := range m.Target {
			switch {
			case slices.Contains(before[m.ID], ActiveOf(task)), slices.Contains(before[m.ID], standbyOf(task)):
			case task == ActiveOf(task):
				active++
			default:
				standby++
			}
		}
	}
	return active, standby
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
			if cold, _ := a.assign(); cold > 0 {
				t.Errorf("%+v, round %d: %d tasks go where their state is not", c, round, cold)
			}

			a.start(round % c.processes)
			a.assign()
		}
	}
}

func TestStandbysAreBalancedAndComeToRest(t *testing.T) {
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
			if active, standby := a.assign(); active > 0 || standby > 2 {
				t.Errorf("%d tasks in %d processes: %d active and %d standby tasks move without a cause", tasks, process+1, active, standby)
			}
		}
	}
}
