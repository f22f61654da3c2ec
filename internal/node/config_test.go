package node

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"lockstep/configs"
	"lockstep/internal/node/parts"
)

// readElsewhere lists the settings that raftConfig, proxyConfig and controllerConfig do not pass on. Add a setting
// here only together with a test of its effect.
var readElsewhere = strings.Fields(`
	backup.exclude acknowledge listener_security_protocol_map allowed_clients bootstrap_name floating.addresses floating.socket
	ssl.cert_file ssl.key_file ssl.ca_file ssl.client_auth ssl.crl_file scram.key_file
	broker.security_protocol broker.client_security_protocol broker.listeners
	broker.client_certificates.server broker.client_certificates.ca_cert_file broker.client_certificates.ca_key_file
	broker.ssl.cert_file broker.ssl.key_file broker.ssl.ca_file broker.sasl.mechanism broker.sasl.username broker.sasl.password_file
	broker.authorizer_has_acls broker.request_timeout broker.forward_clients broker.given_up broker.log_dirs broker.trust_after
	raft.advertise raft.insecure raft.tls.cert_file raft.tls.key_file raft.tls.ca_file
	recovery.copy_bytes_per_second recovery.spool_bytes recovery.write_segments recovery.scrub_interval
	recovery.scrub_bytes_per_second recovery.save_bytes
	topics.retention_check_interval topics.adopt topics.delete_topic_enable groups.offsets_retention transactions.enabled transactions.max_ids
	backup.to backup.key_file backup.interval backup.keep backup.bytes_per_second
	backup.s3.endpoint backup.s3.region backup.s3.virtual_host backup.s3.credentials_file backup.s3.role
	disk.reserve admin.token_file admin.insecure admin.tls.key_file admin.tls.cert_file admin.tls.ca_file log.level log.format`)

// otherValues has a value other than the default for the settings that are a choice of words.
var otherValues = map[string]string{
	"raft.bootstrap_quorum": configs.QuorumMajority,
	"recovery.rebuild":      configs.RebuildManual,
	"recovery.replace":      configs.ReplaceAuto,
	"reads":                 configs.ReadsLinearizable,
}

// The node copies its settings field by field into the configurations of other packages. A setting that is
// forgotten there would be accepted and shown by lockstep config, and have no effect.
func TestEverySettingIsPassedOn(t *testing.T) {
	cfg := configs.Default().Resolve()
	log := hclog.NewNullLogger()
	passedOn := func() string {
		raft, err := raftConfig(cfg, "test", certificates{}, log)
		if err != nil {
			t.Fatal(err)
		}
		return fmt.Sprintf("%+v %+v %+v", raft, proxyConfig(cfg, log, parts.Knowledge{}, nil), controllerConfig(cfg, nil, log))
	}
	original, before := cfg, passedOn()
	if passedOn() != before {
		t.Fatal("the same settings give different configurations, so a difference would prove nothing")
	}

	settings := settingsIn(reflect.ValueOf(&cfg).Elem(), "")
	for _, key := range readElsewhere {
		if _, ok := settings[key]; !ok {
			t.Errorf("readElsewhere lists %s, which is not a setting", key)
		}
	}
	for key, field := range settings {
		if slices.Contains(readElsewhere, key) {
			continue
		}
		changeSetting(key, field)
		if passedOn() == before {
			t.Errorf("%s has no effect: pass it on in config.go, or list it in readElsewhere if other code reads it", key)
		}
		cfg = original
	}
}

// settingsIn returns the fields of a section of the configuration by their keys.
func settingsIn(section reflect.Value, prefix string) map[string]reflect.Value {
	all := make(map[string]reflect.Value)
	for field, value := range section.Fields() {
		switch name := field.Tag.Get("yaml"); {
		case !field.IsExported():
		case name == ",inline":
			maps.Copy(all, settingsIn(value, prefix))
		case value.Kind() == reflect.Struct:
			maps.Copy(all, settingsIn(value, prefix+name+"."))
		default:
			all[prefix+name] = value
		}
	}
	return all
}

func changeSetting(key string, field reflect.Value) {
	switch field.Kind() {
	case reflect.Bool:
		field.SetBool(!field.Bool())
	case reflect.String:
		field.SetString(cmp.Or(otherValues[key], "other"))
	case reflect.Slice:
		field.Set(reflect.Append(field, reflect.Zero(field.Type().Elem())))
	default:
		field.SetInt(2*field.Int() + 1)
	}
}
