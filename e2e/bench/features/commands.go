package features

import (
	"fmt"
	"strings"
)

var commandFeatures = []*Feature{
	{Name: "status", Title: "`lockstep status` with at least # partitions", Kind: Command, Many: 1000, Prepare: status},
	{Name: "topics", Title: "`lockstep topics` with at least # topics", Kind: Command, Many: 200, Prepare: listTopics},
	{Name: "groups", Title: "`lockstep groups` with at least # groups", Kind: Command, Many: 500, Prepare: groupsCommand},
	{Name: "verify", Title: "`lockstep verify` of a topic with # partitions", Kind: Command, Many: 1000, Prepare: verify},
	{Name: "doctor", Title: "`lockstep doctor` with at least # partitions", Kind: Command, Many: 1000, Prepare: doctor},
	{Name: "metrics", Title: "`/metrics` with at least # partitions", Kind: Command, Many: 1000, Prepare: page("/metrics", "lockstep_broker_up")},
	{Name: "status-page", Title: "The status page with at least # partitions", Kind: Command, Many: 1000, Prepare: page("/", "</html>")},
	{Name: "transfer", Title: "`lockstep transfer` with at least # partitions", Kind: Command, Many: 1000, Prepare: transfer},
	{Name: "drain", Title: "`lockstep drain` with at least # partitions", Kind: Command, Many: 1000, Prepare: drain},
	{Name: "backup", Title: "`lockstep backup now` after a record in each of # partitions", Kind: Backup, Many: 1000, Prepare: backup},
	{Name: "restore", Title: "`lockstep restore` of a topic with # partitions", Kind: Backup, Many: 100, Prepare: restore},
}

func (s *Session) wantText(output, part string) {
	if !strings.Contains(output, part) {
		s.t.Fatalf("the output lacks %q:\n%.2000s", part, output)
	}
}

// status needs no check of its own, because its exit code says whether the cluster is healthy. The same holds for verify.
func status(s *Session, n int) Operation {
	s.topic(n)
	return Operation{Timed: func() { s.Command("status") }}
}

func verify(s *Session, n int) Operation {
	t := s.topic(n)
	return Operation{Timed: func() { s.Command("verify", "--topic", t.name) }}
}

func listTopics(s *Session, n int) Operation {
	topics := s.narrowTopics(n)
	return Operation{Timed: func() { s.wantText(s.Command("topics"), topics[n-1]) }}
}

func groupsCommand(s *Session, n int) Operation {
	groups := s.idleGroups(n)
	return Operation{Timed: func() { s.wantText(s.Command("groups"), groups[n-1]) }}
}

func doctor(s *Session, n int) Operation {
	s.topic(n)
	return Operation{Timed: func() {
		if s.Doctor() == 0 {
			s.t.Fatal("lockstep doctor has checked nothing")
		}
	}}
}

func page(path, part string) func(*Session, int) Operation {
	return func(s *Session, n int) Operation {
		s.topic(n)
		return Operation{Timed: func() { s.wantText(s.Page(path), part) }}
	}
}

// transfer moves Raft group 1, whose preferred leader is node 2.
func transfer(s *Session, n int) Operation {
	s.topic(n)
	return Operation{Timed: func() { s.Command("transfer", "--group", "1", "--to", "3") }, After: s.AwaitHealth}
}

func drain(s *Session, n int) Operation {
	s.topic(n)
	return Operation{Timed: func() { s.Command("drain", "2") }, After: func() {
		s.Command("undrain", "2")
		s.AwaitHealth()
	}}
}

func backup(s *Session, n int) Operation {
	t, producer := s.topic(n), s.client()
	s.Command("backup", "now")
	return Operation{Before: func() { s.produce(producer, t) }, Timed: func() { s.Command("backup", "now") }}
}

func restore(s *Session, n int) Operation {
	original := s.keep([]string{fmt.Sprint("saved", n)}, n)[0]
	s.Command("backup", "now")
	restored := &scratch{Session: s, size: 1}
	return Operation{
		Before: restored.rename,
		Timed:  func() { s.Command("restore", "--yes", "--topic", original.name, "--as", restored.names[0]) },
		After: func() {
			s.awaitEverywhere(metadataRequest(restored.names[0]), hasItems("Partitions", n))
			restored.remove()
		},
	}
}
