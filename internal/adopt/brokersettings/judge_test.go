package brokersettings

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"lockstep/internal/kafkaconfig/synonyms"
)

func judgeText(settings string, sets ...string) Verdict {
	m := Move{Settings: map[string]string{}, Listeners: []string{"OUT.SIDE"}, Nodes: 3, Sets: sets}
	for line := range strings.SplitSeq(settings, "\n") {
		key, value, _ := strings.Cut(line, "=")
		m.Settings[key] = value
	}
	return Judge(m)
}

func TestTableIsSound(t *testing.T) {
	seen := map[string]bool{}
	for _, r := range slices.Concat(protections, changed, kept) {
		if r.treatment == Unknown || r.treatment == Lost && r.change == "" {
			t.Errorf("%s: lost without a word", r.names)
		}
		for word := range strings.FieldsSeq(r.names) {
			name, _, _ := strings.Cut(word, "=")
			if seen[name] {
				t.Errorf("%s has two rows", name)
			}
			seen[name] = true
			// The one that is not copied becomes 1 on all brokers.
			if synonyms.IsSharedSetting(name) && r.treatment != Copied && name != "min.insync.replicas" {
				t.Errorf("the nodes read %s from every broker, and it is not copied", name)
			}
		}
	}
}

func TestEveryChangeIsNamedWithoutItsValue(t *testing.T) {
	for name, e := range table {
		notes := strings.Join(judgeText(name+"=hunter2").Notes, "\n")
		if named := strings.HasPrefix(notes, name+": "); named != (e.change != "" || slices.Contains(Translated(), name) && name != keyAutoCreate && name != keyDelete) || strings.Contains(notes, "hunter2") {
			t.Errorf("%s: %q", name, notes)
		}
		for _, value := range e.same {
			if notes := judgeText(name + "=" + strings.ToUpper(strings.ReplaceAll(value, ",", " , "))).Notes; notes != nil {
				t.Errorf("%s=%s changes nothing: %q", name, value, notes)
			}
		}
	}
}

func TestJudge(t *testing.T) {
	for settings, want := range map[string]struct{ sets, lines, note string }{
		"auto.create.topics.enable=FALSE\ndelete.topic.enable=False":     {sets: "topics.auto_create_topics_enable=false topics.delete_topic_enable=false"},
		"connections.max.idle.ms=90500":                                  {sets: "limits.idle_timeout=90s"},
		"connections.max.idle.ms=-1":                                     {sets: "limits.idle_timeout=86400s", note: "after 86400 s"},
		"max.connections=500":                                            {sets: "limits.max_connections=500", lines: "max.connections:2147483647"},
		"max.connections=2147483647":                                     {note: "keeps its default"},
		"max.connections=500 # enough":                                   {lines: "max.connections:2147483647", note: "not an integer"},
		"max.connections.per.ip=0\nmax.connections.per.ip.overrides=a:5": {lines: "max.connections.per.ip:2147483647 max.connections.per.ip.overrides:", note: "max.connections.per.ip, max.connections.per.ip.overrides: Behind a node"},
		"socket.request.max.bytes=104857600":                             {},
		"socket.request.max.bytes=4194304":                               {sets: "limits.max_frame_bytes=4MiB", lines: "socket.request.max.bytes:104857600"},
		"socket.request.max.bytes=1000":                                  {sets: "limits.max_frame_bytes=1032KiB", lines: "socket.request.max.bytes:104857600", note: "requests of 1056768 bytes"},
		"socket.request.max.bytes=200000000":                             {note: "above 104857600 bytes"},
		"message.max.bytes=8388608":                                      {},
		"message.max.bytes=16777216":                                     {sets: "raft.max_entry_bytes=16MiB"},
		"message.max.bytes=50000000":                                     {sets: "raft.max_entry_bytes=30MiB", note: "batches of 31457280 bytes, not 50000000"},
		"message.max.bytes=25000000":                                     {sets: "raft.max_entry_bytes=24MiB"},
		"port=9092\nadvertised.host.name=a\nzookeeper.connect=b\nauthorizer.class.name=kafka.security.auth.SimpleAclAuthorizer\nprocess.roles=broker": {},
		"fetch.max.bytes=1000000\nlog.segment.bytes=1073741824":                         {},
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer": {},
		"listener.name.out.side.ssl.cipher.suites=X":                                    {note: "listener.name.out.side.ssl.cipher.suites: TLS ends"},
		"listener.name.out.side.plain.sasl.server.callback.handler.class=a.B":           {note: "plug-in's jar"},
		"listener.name.out.side.max.connections=5":                                      {note: "one limit for all"},
		"listener.name.controller.ssl.cipher.suites=X\nconfig.providers.a.class=B":      {},
		"log.retension.hours=1\nKAFKA_NODE_ID=1":                                        {note: "KAFKA_NODE_ID, log.retension.hours: Kafka 2.5 to 4.4 has no such"},
		"hunter2.x\nuser_hunter2=\"a\";\nhunter2AAAA==":                                 {note: "parts of a secret: 3."},
	} {
		v := judgeText(settings)
		notes := strings.Join(v.Notes, "\n")
		if strings.Join(v.Sets, " ") != want.sets || fmt.Sprint(v.Lines) != "map["+want.lines+"]" ||
			!strings.Contains(notes, want.note) || (notes == "") != (want.note == "") || strings.Contains(notes, "hunter2") {
			t.Errorf("%s: %+v", settings, v)
		}
		for key := range v.Lines {
			if !slices.Contains(Lifted(), key) {
				t.Errorf("%s would not reach the first broker", key)
			}
		}
	}
}

func TestBatchesGrowAsFarAsMemoryAllows(t *testing.T) {
	for set, want := range map[string]struct{ sets, note string }{
		"raft.groups=20":            {"raft.max_entry_bytes=12MiB", "batches of 12582912 bytes"},
		"raft.groups=30":            {"", "--set raft.max_entry_bytes=16MiB --set limits.memory_budget=1984MiB"},
		"raft.max_entry_bytes=2MiB": {"", "batches of 2097152 bytes"},
	} {
		if v := judgeText("message.max.bytes=15000000", set); strings.Join(v.Sets, " ") != want.sets || len(v.Notes) != 1 || !strings.Contains(v.Notes[0], want.note) {
			t.Errorf("%s: %+v", set, v)
		}
	}
}

func TestTopicsOwnBatchesCount(t *testing.T) {
	m := Move{Nodes: 3, TopicBatch: 25_000_000}
	if v := Judge(m); fmt.Sprint(v.Sets, v.Notes) != "[raft.max_entry_bytes=24MiB] []" {
		t.Errorf("%+v", v)
	}
	m.Sets = []string{"limits.memory_budget=256MiB"}
	_, advice, _ := strings.Cut(strings.Join(Judge(m).Notes, ""), "--set ")
	m.Sets = strings.Split(strings.Split(advice, ",")[0], " --set ")
	if v := Judge(m); len(m.Sets) != 2 || v.Notes != nil {
		t.Errorf("with the advice %q: %+v", advice, v)
	}
}

func TestForKafka4(t *testing.T) {
	const after, before, both = "log.message.timestamp.after.max.ms", "log.message.timestamp.before.max.ms", "log.message.timestamp.difference.max.ms"
	type m = map[string]string
	for _, c := range []struct{ first, want m }{
		{m{"zookeeper.connect": "z"}, m{"zookeeper.connect": "z", after: synonyms.NoLimit}},
		{m{"zookeeper.connect": "z", after: "5"}, m{"zookeeper.connect": "z", after: "5"}},
		{m{"process.roles": "broker"}, m{"process.roles": "broker"}},
		{m{both: "7", before: "5"}, m{after: "7", before: "5"}},
		{m{both: "7", after: synonyms.NoLimit}, m{after: "7", before: "7"}},
		{m{keySegment: "1000", "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer"}, m{keySegment: "1048576", "authorizer.class.name": standardAuthorizer}},
	} {
		if got := ForKafka4(c.first); !maps.Equal(got, c.want) {
			t.Errorf("%v: %v, want %v", c.first, got, c.want)
		}
	}
}
