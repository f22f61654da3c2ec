package kafkaconf

import (
	"maps"
	"strings"
	"testing"
)

func parse(t *testing.T, text string) Properties {
	t.Helper()
	entries, err := Parse([]byte(text))
	if err != nil {
		t.Fatalf("%q: %v", text, err)
	}
	return Collect(entries)
}

// What java.util.Properties.load makes of these files, after Kafka has trimmed the values.
var javaReads = map[string]Properties{
	"a=1\nb:2\r\nc 3\rd\t=\t4 \n\f e : = 5":       {"a": "1", "b": "2", "c": "3", "d": "4", "e": "= 5"},
	"# a=1\n ! b=2\nc=3 # no comment\nd":          {"c": "3 # no comment", "d": ""},
	"a=1\na=2":                                    {"a": "2"},
	"a=1,\\\n   2,\\\r\n\t#3\nb=4":                {"a": "1,2,#3", "b": "4"},
	"# a comment does not continue \\\na=1":       {"a": "1"},
	"a=1\\\n\nb=2\\":                              {"a": "1", "b": "2"},
	"a=1\\\\\nb=2\\ \nc=3":                        {"a": `1\`, "b": "2", "c": "3"},
	"\\\n#a=1\nb=2":                               {"b": "2"},
	`a\ b\=c=C:\kafka\tlogs\u00e9\ud83d\ude00`:    {"a b=c": "C:kafka\tlogsé😀"},
	"a=\xe9\xc3\xa9\nb=\"quotes stay\"\nc=${x:y}": {"a": "éÃ©", "b": `"quotes stay"`, "c": "${x:y}"},
	byteOrderMark + "a=1":                         {"a": "1"}, // Java would misread the first name
}

func TestPropertiesAsJavaReadsThem(t *testing.T) {
	for text, want := range javaReads {
		if got := parse(t, text); !maps.Equal(got, want) {
			t.Errorf("%q: %q, want %q", text, got, want)
		}
	}
	for text, want := range map[string]string{"a=1\npassword=C:\\users": "line 2", `a=\u00`: "line 1", `a=\u+123`: "line 1", "\xff\xfea\x00": "UTF-16"} {
		if _, err := Parse([]byte(text)); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "users") {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

// Every entry means the same alone and after Line has written it, and no reader of its values panics.
func FuzzProperties(f *testing.F) {
	for text := range javaReads {
		f.Add([]byte(text))
	}
	f.Add([]byte("listeners=A://[::1]:1,B://:2\ncontroller.listener.names=b\nlistener.security.protocol.map=a:ssl\nsasl.jaas.config=M required username='a' password=\"b\\\\\";"))
	f.Add([]byte("ssl.keystore.key=-----BEGIN PRIVATE KEY----- AAAA -----END PRIVATE KEY-----"))
	f.Fuzz(func(t *testing.T, raw []byte) {
		entries, err := Parse(raw)
		if err != nil {
			return
		}
		for _, e := range entries {
			for _, text := range []string{"\n" + string(raw[e.From:e.To]), Line(e.Key, e.Value)} {
				again, err := Parse([]byte(text))
				if err != nil || len(again) != 1 || again[0].Key != e.Key || again[0].Value != e.Value {
					t.Fatalf("%+v as %q: %+v, %v", e, text, again, err)
				}
			}
		}
		p := Collect(entries)
		_, _, _ = p.Listeners()
		_, _ = p.login()
		_, _ = readPEM([]byte(p["ssl.keystore.key"]), true)
	})
}

func TestListeners(t *testing.T) {
	p := parse(t, `listeners = plain-1://:9092 , SASL_SSL://[::1]:9094,controller://::1:9093,Mutual://h:9095,
advertised.listeners=PLAIN-1://kafka.example:19092
controller.listener.names=Controller,FAR
listener.security.protocol.map=Plain-1 : plaintext, MUTUAL:SSL
ssl.client.auth=Required`)
	clients, controllers, err := p.Listeners()
	if err != nil {
		t.Fatal(err)
	}
	got := Properties{}
	got.SetListeners(append(clients, controllers...))
	if want := (Properties{
		KeyListeners:   "PLAIN-1://:9092,SASL_SSL://[::1]:9094,MUTUAL://h:9095,CONTROLLER://[::1]:9093",
		KeyAdvertised:  "PLAIN-1://kafka.example:19092",
		KeyProtocols:   "PLAIN-1:PLAINTEXT,SASL_SSL:SASL_SSL,MUTUAL:SSL,CONTROLLER:PLAINTEXT,FAR:PLAINTEXT",
		KeyControllers: "CONTROLLER,FAR",
	}); !maps.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
	if auth := p.ClientAuth(clients[0]) + " " + p.ClientAuth(clients[1]) + " " + p.ClientAuth(clients[2]); auth != "none none required" {
		t.Errorf("certificates: %s", auth)
	}
	for _, bad := range []string{"h:9092", "SSL://h", "SSL://h:0", "SSL://h:70000", "SSL://a b:1", "SSL://:1,ssl://:2", "UNMAPPED://:1"} {
		if _, _, err := (Properties{KeyListeners: bad}).Listeners(); err == nil {
			t.Errorf("listeners=%s is taken", bad)
		}
	}
}

func TestJAASOptions(t *testing.T) {
	for text, want := range map[string]string{
		`a.b.Module required username="al" password="p w";`:                  "p w",
		`Module required username = 'al' password = 'a"=b' ;`:                `a"=b`,
		`Module required username=al password=pw;`:                           "pw",
		`Module required password="a\"b\\c//d" username="al";`:               `a"b\c//d`,
		`Module required username="al" password="new" /* password="old" */;`: "new",
	} {
		if got := jaasOptions(text); got["username"] != "al" || got["password"] != want {
			t.Errorf("%s: %q", text, got)
		}
	}
}
