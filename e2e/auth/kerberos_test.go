//go:build e2e

package auth

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

const (
	kerberosRealm = "LOCKSTEP.TEST"
	// The node and its broker advertise different hosts, to show which one counts.
	nodeService   = "kafka/localhost"
	brokerService = "kafka/127.0.0.1"
)

// TestKerberos: clients log in with tickets of an MIT KDC, and the broker's ACLs
// hold for their short names. The broker is the service of the host that the node
// advertises. A client that stops after the first of GSSAPI's steps gets nothing.
func TestKerberos(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	dir := harness.RunDir(t)
	k := startKDC(ctx, t, filepath.Join(dir, "kdc"), nodeService, brokerService, "admin", "writer", "limited")
	s := newSASLNode(ctx, t, dir, saslSetup{
		mechanism: "GSSAPI", host: "localhost",
		broker: []string{"sasl.kerberos.service.name=kafka", "listener.name.clients.gssapi.sasl.jaas.config=" + k.jaas(nodeService)},
		jvm:    []string{"-Djava.security.krb5.conf=" + k.file("krb5.conf"), "-Djava.net.preferIPv4Stack=true"},
		java: func(user string) []string {
			return []string{"sasl.kerberos.service.name=kafka", "sasl.jaas.config=" + k.jaas(user)}
		},
	})
	record := filepath.Join(dir, "record")
	harness.WriteSecret(t, record, []byte("by kcat"))

	t.Run("kcat", func(t *testing.T) {
		if _, err := k.kcat(ctx, "writer", s.advertised(), "-P", "-t", "granted", record); err != nil {
			t.Fatal(err)
		}
		if out, err := k.kcat(ctx, "writer", s.advertised(), "-C", "-t", "granted", "-c", "1"); err != nil || !strings.Contains(out, "by kcat") {
			t.Errorf("consume a topic that is granted: %v\n%s", err, out)
		}
		if out, err := k.kcat(ctx, "writer", s.advertised(), "-P", "-t", "secret", record); err == nil || !strings.Contains(out, "Topic authorization failed") {
			t.Errorf("produce to a topic that is denied: %v\n%s", err, out)
		}
	})
	t.Run("Java", func(t *testing.T) {
		s.javaStores(ctx, t, s.how.java("writer"), "granted", 10, -1)
		s.javaFails(ctx, t, s.how.java("writer"), "secret", "TopicAuthorizationException")
	})
	t.Run("ticket for another host", func(t *testing.T) {
		// The keytab has this key, too. The broker takes only the one that it logged in with.
		out, err := k.kcat(ctx, "writer", s.KafkaAddr(), "-L", "-m", "3")
		if err == nil || !strings.Contains(out, "invalid credentials with SASL mechanism GSSAPI") {
			t.Errorf("a ticket for %s: %v\n%s", brokerService, err, out)
		}
	})
	t.Run("requests after the first step", func(t *testing.T) {
		s.halfway(ctx, t, func() net.Conn { return k.firstStep(ctx, t, s.dial(t)) })
	})
	t.Run("quota", func(t *testing.T) { s.quota(ctx, t) })
}

// testKDC is an MIT KDC with all its files in one directory. One keytab has the
// keys of all its principals.
type testKDC struct{ dir string }

func (k testKDC) file(name string) string { return filepath.Join(k.dir, name) }

// kerberosTool finds a program. The servers' are in /usr/sbin, which only root's PATH has.
func kerberosTool(t *testing.T, name string) string {
	t.Helper()
	for _, at := range []string{name, "/usr/sbin/" + name} {
		if path, err := exec.LookPath(at); err == nil {
			return path
		}
	}
	t.Fatalf("%s not found: this test runs an MIT Kerberos KDC and kcat "+
		"(Debian, Ubuntu: apt-get install krb5-kdc krb5-admin-server krb5-user kcat libsasl2-modules-gssapi-mit)", name)
	return ""
}

// startKDC returns when every principal has a ticket in a cache of its own.
func startKDC(ctx context.Context, t *testing.T, dir string, principals ...string) testKDC {
	t.Helper()
	server, database, admin, kinit := kerberosTool(t, "krb5kdc"), kerberosTool(t, "kdb5_util"), kerberosTool(t, "kadmin.local"), kerberosTool(t, "kinit")
	kerberosTool(t, "kcat")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	k, addr := testKDC{dir}, harness.Loopback(harness.FreePort(t))
	// TCP alone, because harness.FreePort holds the UDP port. No name is looked up.
	harness.WriteSecret(t, k.file("krb5.conf"), fmt.Appendf(nil, `[libdefaults]
default_realm = %[1]s
dns_lookup_kdc = false
dns_lookup_realm = false
dns_uri_lookup = false
dns_canonicalize_hostname = false
rdns = false
qualify_shortname = ""
udp_preference_limit = 1
[realms]
%[1]s = {
  kdc = %[2]s
}
`, kerberosRealm, addr))
	harness.WriteSecret(t, k.file("kdc.conf"), fmt.Appendf(nil, `[realms]
%[1]s = {
  kdc_listen = ""
  kdc_tcp_listen = %[2]s
  database_name = %[3]s/principals
  key_stash_file = %[3]s/stash
}
[logging]
default = FILE:%[3]s/kdc.log
`, kerberosRealm, addr, dir))
	commands := [][]string{{database, "create", "-s", "-P", "master"}}
	for _, p := range principals {
		commands = append(commands, []string{admin, "addprinc", "-randkey", p}, []string{admin, "ktadd", "-k", k.file("keytab"), p})
	}
	for _, command := range commands {
		if _, err := harness.RunTool(ctx, "env", k.env("admin", command...)...); err != nil {
			t.Fatal(err)
		}
	}
	said := harness.NewLines()
	proc, err := harness.StartProcess("krb5kdc", harness.CommandTo(said, "env", k.env("admin", server, "-n")...))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := proc.Kill9(); err != nil {
			t.Error(err)
		}
	})
	for _, p := range principals {
		harness.WaitFor(t, "a ticket of "+p, 30*time.Second, func(ctx context.Context) error {
			if proc.Exited() {
				t.Fatalf("the KDC ended at start: %v\n%s", proc.Err, said.Text())
			}
			_, err := harness.RunTool(ctx, "env", k.env(p, kinit, "-k", "-t", k.file("keytab"), p)...)
			return err
		})
	}
	return k
}

// env has the arguments of env(1) that keep a command away from the machine's own Kerberos files.
func (k testKDC) env(user string, command ...string) []string {
	return append([]string{"KRB5_CONFIG=" + k.file("krb5.conf"), "KRB5_KDC_PROFILE=" + k.file("kdc.conf"), "KRB5RCACHEDIR=" + k.dir,
		"KRB5CCNAME=FILE:" + k.file("tickets-"+strings.ReplaceAll(user, "/", "-"))}, command...)
}

func (k testKDC) jaas(principal string) string {
	return fmt.Sprintf(`com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true doNotPrompt=true keyTab=%q principal="%s@%s";`,
		k.file("keytab"), principal, kerberosRealm)
}

// kcatCommand is kcat with the user's ticket. It does not run kinit itself.
func (k testKDC) kcatCommand(user, bootstrap string, args ...string) []string {
	return slices.Concat(k.env(user, "kcat", "-b", bootstrap, "-X", "broker.address.family=v4", "-X", "security.protocol=SASL_PLAINTEXT",
		"-X", "sasl.mechanism=GSSAPI", "-X", "sasl.kerberos.service.name=kafka", "-X", "sasl.kerberos.min.time.before.relogin=0"), args)
}

func (k testKDC) kcat(ctx context.Context, user, bootstrap string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	return harness.RunTool(ctx, "env", k.kcatCommand(user, bootstrap, args...)...)
}

// firstStep lets kcat begin the administrator's login on nc, and ends kcat when
// the broker has taken its ticket. The test cannot make a ticket's message itself.
func (k testKDC) firstStep(ctx context.Context, t *testing.T, nc net.Conn) net.Conn {
	t.Helper()
	port, deadline := harness.FreePort(t), time.Now().Add(30*time.Second)
	ln, err := (&net.ListenConfig{}).Listen(ctx, "tcp", harness.Loopback(port))
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	said := harness.NewLines()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("pass kcat's login on: %v\n%s", err, said.Text())
		}
	}
	kcat, err := harness.StartProcess("kcat", harness.CommandTo(said, "env", k.kcatCommand("admin", fmt.Sprint("localhost:", port), "-L", "-m", "30")...))
	must(err)
	defer func() { must(kcat.Kill9()) }()
	must(ln.(*net.TCPListener).SetDeadline(deadline))
	client, err := ln.Accept()
	must(err)
	defer client.Close()
	must(client.SetDeadline(deadline))
	pass := func(to io.Writer, frame []byte) {
		_, err := to.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(frame))), frame...))
		must(err)
	}
	for {
		request, err := harness.ReadResponse(client) // requests are framed like responses
		must(err)
		pass(nc, request)
		answer, err := harness.ReadResponse(nc)
		must(err)
		if kmsg.Key(binary.BigEndian.Uint16(request)) != kmsg.SASLAuthenticate {
			pass(client, answer)
			continue
		}
		req := kmsg.NewPtrSASLAuthenticateRequest()
		req.SetVersion(int16(binary.BigEndian.Uint16(request[2:])))
		resp, err := harness.DecodeResponse(req, answer[4:])
		must(err)
		if r := resp.(*kmsg.SASLAuthenticateResponse); r.ErrorCode != 0 || len(r.SASLAuthBytes) == 0 {
			t.Fatalf("the first answer to a good ticket is %+v, want a challenge without an error code", r)
		}
		return nc
	}
}
