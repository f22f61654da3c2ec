package kubemove

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"lockstep/internal/ops/kafkaconf"
)

func lines(text string) kafkaconf.Properties {
	all := kafkaconf.Properties{}
	for line := range strings.FieldsSeq(text) {
		key, value, _ := strings.Cut(line, "=")
		all[key] = value
	}
	return all
}

// withSettings returns the usual broker with more settings. ? is a value that it does not tell.
func withSettings(t *testing.T, set string) *inventory {
	t.Helper()
	s := changed(t)
	s.builtIn = lines("log.retention.hours=168 log.cleanup.policy=delete default.replication.factor=1 offsets.retention.minutes=10080 sasl.enabled.mechanisms=GSSAPI")
	maps.Copy(s.settings, s.builtIn)
	for key, value := range lines(set) {
		delete(s.builtIn, key)
		if value == "?" {
			s.hidden = append(s.hidden, key)
		} else {
			s.settings[key] = value
		}
	}
	return s
}

func nodesFile(t *testing.T, config []byte) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "nodes.yaml")
	if err := os.WriteFile(file, append(config, "\nbroker: {client_server: '127.0.0.1:19094'}\n"...), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestSettingsAreCompared(t *testing.T) {
	const (
		authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
		listeners  = "listeners=PLAINTEXT://127.0.0.1:19092,CLIENTS://127.0.0.1:19094 listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CLIENTS:SASL_PLAINTEXT "
	)
	for _, c := range []struct{ old, brokers, nodes, changed, want string }{
		{old: "num.io.threads=2 listener.name.internal.plain.sasl.jaas.config=?", brokers: "num.io.threads=3 default.replication.factor=3"},
		{old: "log.retention.ms=-1 log.cleanup.policy=compact", want: `broker: config: log.cleanup.policy: "compact" log.retention.ms: "-1"`},
		{old: "log.retention.hours=1", brokers: "log.retention.minutes=60"},
		{old: "log.retention.hours=-1", brokers: "log.retention.hours=-1 log.retention.ms=5", want: `broker: config: log.retention.ms: "-1"`},
		{brokers: "log.retention.minutes=1", want: `broker: config: log.retention.ms: "604800000"`},
		{old: "log.retention.hours=1 offsets.retention.minutes=5", changed: "log.retention.ms offsets.retention.minutes"},
		{old: "log.message.timestamp.difference.max.ms=9223372036854775807", want: `broker: config: log.message.timestamp.after.max.ms: "9223372036854775807"`},
		{old: "offsets.retention.minutes=525600 auto.create.topics.enable=false delete.topic.enable=false",
			want: `broker: config: offsets.retention.minutes: "525600" config: topics: auto_create_topics_enable: false delete_topic_enable: false`},
		{old: "offsets.retention.minutes=60", nodes: "groups: {offsets_retention: 1h}"},
		{nodes: "groups: {offsets_retention: 1h}", want: "config: groups: offsets_retention: 10080m"},
		{old: "message.max.bytes=10000000", want: `broker: config: message.max.bytes: "10000000" config: raft: max_entry_bytes: 16MiB`},
		{old: "socket.request.max.bytes=2097152 max.connections=9", want: "config: limits: max_connections: 9 max_frame_bytes: 2MiB"},
		{old: "authorizer.class.name=kafka.security.authorizer.AclAuthorizer super.users=? allow.everyone.if.no.acl.found=?",
			want: `broker: config: allow.everyone.if.no.acl.found: "?" ` + strings.Replace(authorizer, "=", `: "`, 1) + `" super.users: "?;User:ANONYMOUS"`},
		{old: authorizer + " super.users=?", brokers: authorizer + " super.users=User:a allow.everyone.if.no.acl.found=true",
			want: `broker: config: allow.everyone.if.no.acl.found: "false" super.users: "User:a;User:ANONYMOUS"`},
		{old: authorizer, brokers: authorizer + " super.users=" + hidden + ";User:ANONYMOUS", want: `broker: config: super.users: "?;User:ANONYMOUS"`},
		{old: "sasl.enabled.mechanisms=GSSAPI listener.name.client.sasl.enabled.mechanisms=PLAIN listener.name.client.plain.sasl.jaas.config=?",
			want: `broker: config: listener.name.clients.plain.sasl.jaas.config: "?" listener.name.clients.sasl.enabled.mechanisms: "PLAIN"`},
	} {
		w := usualDesired
		w.values = Values{Brokers: lines(listeners + c.brokers), NodesFile: nodesFile(t, []byte(c.nodes)), Changed: strings.Fields(c.changed)}
		_, err := makePlan(withSettings(t, c.old), w)
		if err == nil && c.want == "" {
			continue
		} else if err == nil || !strings.Contains(err.Error(), "---") {
			t.Errorf("%+v: %v", c, err)
			continue
		}
		printed := strings.Split(err.Error(), "---")[1]
		if got := strings.ReplaceAll(strings.Join(strings.Fields(printed), " "), hidden, "?"); got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
		if _, err := makePlan(withSettings(t, c.old), following(t, w, strings.ReplaceAll(printed, hidden, "copied"))); err != nil {
			t.Errorf("%+v, with the values that it asks for: %v", c, err)
		}
	}
}

func TestProtectionsMustBeGivenUp(t *testing.T) {
	const old = "create.topic.policy.class.name=a.B listener.name.client.max.connection.creation.rate=5"
	w := usualDesired
	w.values = Values{Brokers: kafkaconf.Properties{}, Changed: []string{"create.topic.policy.class.name"}}
	_, err := makePlan(withSettings(t, old), w)
	if err == nil || !strings.Contains(err.Error(), "add max.connection.creation.rate to takeover.changedSettings") {
		t.Errorf("with one of the two given up: %v", err)
	}

	w.values.Changed = append(w.values.Changed, "max.connection.creation.rate")
	if _, err := makePlan(withSettings(t, old), w); err != nil {
		t.Error(err)
	}
}

func following(t *testing.T, w desired, printed string) desired {
	t.Helper()
	var values struct {
		Broker struct{ Config map[string]string }
		Config map[string]any
	}
	if err := yaml.Unmarshal([]byte(printed), &values); err != nil {
		t.Fatal(err)
	}
	maps.Copy(w.values.Brokers, values.Broker.Config)
	if values.Config != nil {
		config, err := yaml.Marshal(values.Config)
		if err != nil {
			t.Fatal(err)
		}
		w.values.NodesFile = nodesFile(t, config)
	}
	return w
}

func TestAnonymousClientsDoNotBecomeSuperUsers(t *testing.T) {
	for _, login := range []bool{false, true} {
		old := oldSettings{Set: lines("authorizer.class.name=a"), Login: login}
		if err := old.compare(Values{Brokers: lines("authorizer.class.name=a super.users=User:ANONYMOUS")}); (err != nil) != login {
			t.Errorf("node 1 logs in: %v; %v", login, err)
		}
	}
}
