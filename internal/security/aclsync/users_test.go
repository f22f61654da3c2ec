package aclsync

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

func (b *accessBroker) Users(context.Context) ([]kafkawire.User, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.listings++
	return slices.Collect(maps.Keys(b.users)), nil
}

func (b *accessBroker) AlterUsers(_ context.Context, changes []kafkawire.UserChange, _ func(kafkawire.User, error)) error {
	return b.change(fmt.Sprint("users ", len(changes)), func() {
		for _, c := range changes {
			if b.users[c.User] = string(c.Credential.SaltedPassword); c.Delete {
				delete(b.users, c.User)
			}
		}
	})
}

const keyA, keyB = "0123456789abcdef0123456789abcdef", "fedcba9876543210fedcba9876543210"

func keysOf(t testing.TB, text string) (Keys, error) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "keys")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return ReadKeys(file)
}

func mustKeys(t testing.TB, lines ...string) Keys {
	t.Helper()
	keys, err := keysOf(t, strings.Join(lines, "\n"))
	if err != nil {
		t.Fatal(err)
	}
	return keys
}

func user(name string) kafkawire.User {
	return kafkawire.User{Name: name, Mechanism: kafkawire.ScramSHA512}
}

// password is a change; an empty one deletes the user.
func password(name, salted string) kafkawire.UserChange {
	return kafkawire.UserChange{User: user(name), Delete: salted == "", Credential: kafkawire.Credential{Iterations: 4096, Salt: []byte("salt"), SaltedPassword: []byte(salted)}}
}

// newUserWorld is a node with keys that compares often.
func newUserWorld(t *testing.T, keys Keys, peers map[int32]*Enforcer) *accessWorld {
	w := &accessWorld{t: t, broker: newAccessBroker(), catalog: &accessCatalog{t: t, g: fsm.NewGroup(fsm.CatalogGroup)}, keys: keys, peers: peers, interval: 5 * time.Millisecond}
	w.authorizes.Store(true)
	w.catalog.commit(fsm.KindRaiseFeatureLevel, fsm.RaiseFeatureLevel{Level: fsm.IdentityLevel, Seed: 1})
	w.start()
	return w
}

// alter returns the code of each change when the broker has them.
func (w *accessWorld) alter(changes ...kafkawire.UserChange) (codes []int16) {
	w.t.Helper()
	encrypted, refusals, err := w.access.Encrypt(w.t.Context(), changes)
	if err != nil {
		w.t.Fatal(err)
	}
	w.has("the users", w.catalog.commit(fsm.KindAlterUsers, fsm.AlterUsers{Changes: encrypted}))
	for _, r := range refusals {
		codes = append(codes, cmp.Or(r, new(Refusal)).Code)
	}
	return codes
}

// letsIn checks the broker's users at the moment from which the node serves clients.
func (w *accessWorld) letsIn(when, want string) {
	w.t.Helper()
	if w.access.HostRules(w.t.Context()) == nil {
		w.t.Fatalf("%s: no client is served", when)
	}
	var got []string
	w.broker.edit(func() {
		for u, salted := range w.broker.users {
			got = append(got, u.Name+"="+salted)
		}
	})
	slices.Sort(got)
	if strings.Join(got, " ") != want {
		w.t.Fatalf("%s: the broker has %q, want %q", when, got, want)
	}
}

// finds waits until the findings have all of the words, or are none if there are no words.
func (w *accessWorld) finds(words ...string) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), 10*time.Second)
	defer cancel()
	for {
		problems, warnings := finding.Messages(w.access.Findings())
		text := fmt.Sprintf("problems %s warnings %s", problems, warnings)
		if len(words) == 0 && len(problems)+len(warnings) == 0 || len(words) > 0 && !slices.ContainsFunc(words, func(s string) bool { return !strings.Contains(text, s) }) {
			return
		}
		if !watch.Pause(ctx, time.Millisecond) {
			w.t.Fatalf("%s; want %q", text, words)
		}
	}
}

func TestBrokersGetTheUsers(t *testing.T) {
	w := newUserWorld(t, mustKeys(t, keyA), nil)
	w.broker.edit(func() { w.broker.users[user("node")] = "own" })
	w.alter(password("alice", "first-secret"), password("bob", "second-secret"))
	w.letsIn("at first", "alice=first-secret bob=second-secret node=own")
	var backup map[kafkawire.User]string
	w.broker.edit(func() { backup = maps.Clone(w.broker.users) })
	codes := w.alter(password("alice", "third-secret"), password("bob", ""), password("ghost", ""), password("node", "x"), password("node", ""))
	if want := []int16{0, 0, kerr.ResourceNotFound.Code, kerr.UnacceptableCredential.Code, kerr.UnacceptableCredential.Code}; !slices.Equal(codes, want) {
		t.Errorf("codes %v, want %v", codes, want)
	}
	for name, disk := range map[string]map[kafkawire.User]string{"from a backup": backup, "replaced": {user("node"): "own"}} {
		w.broker.setUp(false)
		w.broker.edit(func() { w.broker.users, w.broker.failures = disk, 2 })
		w.broker.setUp(true)
		w.letsIn(name, "alice=third-secret node=own")
	}
	w.catalog.Read(func(g *fsm.Group) {
		if state := g.Encode(); bytes.Contains(state, []byte("secret")) || bytes.Contains(state, []byte("salt")) || !bytes.Contains(state, []byte("alice")) {
			t.Errorf("the state is %q", state)
		}
	})
	w.finds()
}

// A node that cannot open a password lets nobody in by an earlier one, and says so. An old key
// opens beside a new one.
func TestNodeWithOtherKeys(t *testing.T) {
	w := newUserWorld(t, mustKeys(t, keyA), nil)
	w.alter(password("alice", "first"))
	restart := func(keys Keys) {
		w.running.Stop()
		w.keys = keys
		w.start()
	}
	restart(mustKeys(t, keyB))
	w.letsIn("with another key", "")
	w.finds("problems [scram.key_file does not have", `"alice"`)
	restart(mustKeys(t, keyB, keyA))
	w.letsIn("with both", "alice=first")
	w.finds()
	restart(nil)
	if codes := w.alter(password("bob", "x"), password("alice", "")); !slices.Equal(codes, []int16{kerr.InvalidRequest.Code, 0}) {
		t.Errorf("without a key: %v", codes)
	}
}

func TestWhatOnlyAnotherBrokerHasIsNamed(t *testing.T) {
	other := newUserWorld(t, mustKeys(t, keyB), nil)
	other.broker.edit(func() {
		other.broker.users[user("carol")], other.broker.users[user("node")], other.broker.acls[readACL("direct")[0]] = "x", "own", true
		other.broker.quotas[kafkawire.Quota{UserIs: kafkawire.NameDefault, Key: "consumer_byte_rate"}] = 5
	})
	w := newUserWorld(t, mustKeys(t, keyA), map[int32]*Enforcer{2: other.access})
	w.finds(`problems [its broker is missing SCRAM users that node 2 has, who cannot log in there: "carol" (SCRAM-SHA-512);`,
		`"direct"`, "consumer_byte_rate of the default user = 5", "node 2 does not have the first key")
	if codes := w.alter(password("dave", "x"), password("carol", "")); !slices.Equal(codes, []int16{kerr.InvalidRequest.Code, 0}) {
		t.Errorf("codes %v", codes)
	}
	other.broker.setUp(false)
	w.finds("problems [] warnings [node 2 does not have")
}

func TestKeyFiles(t *testing.T) {
	want := mustKeys(t, keyA, keyB).ids()
	if keys, err := keysOf(t, "\ufeff# the new one\r\n "+keyA+" \r\n\r\n"+keyB+"\r\n"); err != nil || !slices.Equal(keys.ids(), want) {
		t.Errorf("as Windows saves it: %v", err)
	}
	for _, text := range []string{"", "# none\n", "too-short", keyA + " " + keyB, "\xff\xfe" + strings.Repeat("a\x00", 32)} {
		if _, err := keysOf(t, text); err == nil || !strings.Contains(err.Error(), "openssl") || strings.Contains(err.Error(), keyA) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

// The bytes are part of the Raft log's format.
func TestSealedFormat(t *testing.T) {
	encrypted, _ := hex.DecodeString("019d9d2cdea6faf34f737c12925c6fe5c63d34bc87ac5be544b65c98c14e17621b3b1ea9f54a0d98fdf417aae4df27c0c04f58da97acc7")
	keys := mustKeys(t, keyB, keyA)
	if got, err := keys.decrypt(user("alice"), encrypted); err != nil || !reflect.DeepEqual(got, password("alice", "secret").Credential) {
		t.Errorf("%+v, %v; sealed now: %x", got, err, keys[1:].encrypt(user("alice"), password("alice", "secret").Credential))
	}
	if _, err := keys.decrypt(user("admin"), encrypted); err == nil {
		t.Error("one user's password opens as another's")
	}
}

func FuzzOpen(f *testing.F) {
	keys, want := mustKeys(f, keyA), password("alice", "secret").Credential
	f.Add(keys.encrypt(user("alice"), want))
	f.Fuzz(func(t *testing.T, encrypted []byte) {
		if got, err := keys.decrypt(user("alice"), encrypted); err == nil && !reflect.DeepEqual(got, want) {
			t.Errorf("it opens as %+v", got)
		}
	})
}

func FuzzHoldings(f *testing.F) {
	f.Add([]byte(`{"user":"a","keys":["k"],"users":["\"a\" x","b"],"acls":null,"quotas":[]}`))
	f.Fuzz(func(t *testing.T, raw []byte) {
		if h, err := parseHoldings(raw); err == nil {
			if users, acls, quotas := new(Holdings).Lacks(h); users+acls+quotas != "" {
				t.Errorf("a broker that was not asked lacks %s %s %s", users, acls, quotas)
			}
		}
	})
}
