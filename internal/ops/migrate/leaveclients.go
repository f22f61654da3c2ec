package migrate

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"lockstep/internal/admin"
	"lockstep/internal/sys/progress"
	"lockstep/internal/sys/watch"
	"lockstep/proxy"
)

// The broker's leader epochs are unrelated to the cluster's. A client that carries one across the end of the cluster ignores the
// broker's metadata, or moves to a wrong offset and commits it. Only a restart makes it forget the epoch.

// maxListed bounds one list of clients.
const maxListed = 30

// clientSurvey is what the nodes say of their clients at one moment.
type clientSurvey struct {
	names []string // sorted
	// unknown is why a node may have further clients. It is empty if none does.
	unknown string
}

func (l *departure) surveyClients(ctx context.Context) (s clientSurvey) {
	type response struct {
		node admin.LeaveStatus
		err  error
	}
	responses := watch.Gather(slices.Collect(maps.Keys(l.admins)), func(id int32) response {
		node, err := l.Client.LeaveStatus(ctx, l.addrOf(id))
		return response{node, err}
	})

	for _, id := range slices.Sorted(maps.Keys(responses)) {
		r := responses[id]
		if r.err != nil {
			s.unknown = fmt.Sprintf("node %d does not list its clients: %s", id, r.err.Error())
		} else if r.node.JustOpened {
			s.unknown = fmt.Sprintf("node %d has just started, so its clients may not have connected yet", id)
		}
		for _, c := range r.node.Clients {
			s.names = append(s.names, fmt.Sprintf("host %s, client id %q", c.Host, c.ClientID))
		}
	}

	slices.Sort(s.names)
	s.names = slices.Compact(s.names)
	return s
}

// awaitClients has no timeout, because the cluster serves meanwhile. It names each client once, and a few with its progress.
func (l *departure) awaitClients(ctx context.Context) error {
	if l.DisconnectClients {
		return nil
	}

	bar := progress.Start(l.Progress, "waiting")
	defer func() { bar.Done() }()

	listed := make(map[string]bool)
	for {
		s := l.surveyClients(ctx)
		if s.names == nil && s.unknown == "" {
			return nil
		}

		if slices.ContainsFunc(s.names[:min(len(s.names), maxListed)], func(name string) bool { return !listed[name] }) {
			bar.Done()
			l.listClients(s.names, listed)
			bar = progress.Start(l.Progress, "waiting")
		}
		bar.Set(0, 0, s.summary())
		if !watch.Pause(ctx, repeatEvery) {
			return errInterrupted
		}
	}
}

func (l *departure) listClients(names []string, listed map[string]bool) {
	if len(listed) == 0 {
		l.say("A client that runs while you leave may skip records, repeat them or stall. Stop these, and start them again afterwards.")
		l.say("The cluster serves meanwhile. The command continues %s after the last one has stopped, and Ctrl-C cancels it.",
			progress.Span(proxy.ReconnectWithin))
	}

	for i, name := range names {
		if i == maxListed {
			l.say("  and %d more", len(names)-i)
			return
		}
		if !listed[name] {
			l.say("  %s", name)
		}
		listed[name] = true
	}
}

func (s clientSurvey) summary() string {
	switch len(s.names) {
	case 0:
		return s.unknown
	case 1:
		return "one client has not stopped: " + s.names[0]
	}
	return fmt.Sprintf("%d clients have not stopped, such as %s", len(s.names), s.names[0])
}
