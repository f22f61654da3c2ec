package kafkaconf

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const providers = `config.providers=file, dir,env,vault,classless
config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider
config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
config.providers.vault.class=com.example.VaultProvider
config.providers.unlisted.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
`

const secrets = "store=old\r\nstore : sesame\r\nurl\\:a=b\nutf=é\\😀\\\\é\\u00e9\nagain=${env:HOST}\nblank=a \n"

func surroundings(file string) ProviderInputs {
	return ProviderInputs{
		LookupEnv: func(name string) (string, bool) { return "kafka.example", name == "HOST" },
		ReadFile: func(path string) ([]byte, error) {
			if text, ok := map[string]string{"/secrets": file, "/run/store": "sesame\n"}[path]; ok {
				return []byte(text), nil
			}
			return nil, fs.ErrNotExist
		},
	}
}

var provided = map[string]string{
	"${file:/secrets:store}":        "sesame",
	"${file:/secrets:url:a}":        "b",
	"${file:/secrets:utf}":          `é😀\éé`,
	"${file:/secrets:again}":        "${env:HOST}",
	"<${file:/secrets:blank}>":      "<a >",
	"${dir:/run:store}":             "sesame",
	"A://${env:HOST}:1,${env:HOST}": "A://kafka.example:1,kafka.example",
	"${unlisted:HOST}":              "${unlisted:HOST}",
	"${classless:HOST} ${HOST}":     "${classless:HOST} ${HOST}",
}

func TestProviders(t *testing.T) {
	for text, want := range provided {
		p, refs := parse(t, providers+"key="+text).Resolve(surroundings(secrets))
		if _, is := refs["key"]; p["key"] != want || refs.NeedAll("") != nil || is != (text != want) {
			t.Errorf("%s: %q, want %q; %+v", text, p["key"], want, refs)
		}
	}
	for text, want := range map[string]string{
		"${file:/missing:store}": "does not exist", "${file:/secrets:other}": "no such key", "${dir:/:run/store}": "name of a file",
		"${env:OTHER}": "--preserve-env", "${vault:a:b}": "VaultProvider",
	} {
		text = "hunter2 ${file:/secrets:store} " + text
		p, refs := parse(t, providers+"key="+text).Resolve(surroundings(secrets))
		err := refs.Need("other", "key")
		if p["key"] != text || err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") || strings.Contains(err.Error(), "sesame") {
			t.Errorf("%s: %q, %v", text, p["key"], err)
		}
	}
}

func TestClientNeedsOnlyWhatItsProtocolUses(t *testing.T) {
	t.Setenv("KAFKACONF_PASSWORD", "sesame")
	for protocol, works := range map[string]bool{"SASL_PLAINTEXT": true, "SASL_SSL": false} {
		path := filepath.Join(t.TempDir(), "client.properties")
		text := providers + "sasl.password=${env:KAFKACONF_PASSWORD}\nssl.key.password=${vault:a:b}\nsecurity.protocol=" + protocol
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if p, err := ReadClient(path); (err == nil) != works || p["sasl.password"] != "sesame" {
			t.Errorf("%s: %q, %v", protocol, p["sasl.password"], err)
		}
	}
}

// A setting is resolved, or keeps its text.
func FuzzProviders(f *testing.F) {
	for text := range provided {
		f.Add(text, secrets)
	}
	f.Fuzz(func(t *testing.T, text, file string) {
		p := parse(t, providers)
		p["key"] = trim(text)
		got, refs := p.Resolve(surroundings(file))
		if ref, is := refs["key"]; (!is || ref.Err != nil) && got["key"] != p["key"] || is && ref.Text != p["key"] {
			t.Errorf("%q became %q: %+v", p["key"], got["key"], ref)
		}
	})
}
