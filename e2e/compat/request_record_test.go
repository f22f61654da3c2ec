//go:build e2e

package compat

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// recordedFeatures is what a client is asked for while it is listened to, by
// compat/README.md. Together they need every API that it has, but those of transactions.
var recordedFeatures = []string{
	"create-topic topic=" + harness.MadeTopic + " partitions=2 name=retention.ms value=3600000",
	"produce topic=" + harness.RecordedTopic + " prefix=r count=3 size=20 headers=true",
	"produce topic=" + harness.RecordedTopic + " prefix=i count=3 size=20 idempotent=true codec=gzip",
	"consume topic=read count=6",
	"describe-topic topic=read",
	"create-partitions topic=" + harness.MadeTopic + " partitions=3",
	"describe-config topic=altered name=retention.ms",
	"alter-config topic=altered name=retention.ms value=1800000",
	"delete-records topic=" + harness.RecordedTopic + " partition=0 offset=1",
	"list-groups",
	"describe-group group=" + harness.RecordedGroup,
	"delete-group group=" + harness.RecordedGroup,
	"delete-topic topic=" + harness.MadeTopic,
}

// recordRequests listens to what every client of make compat, and Kafka's own
// tools, send to a broker that offers what a node does. TestProtocolDifferences
// plays it again from strangers/requests. STRANGERS_WRITE=1 adds what is new there;
// without it what no file has is an error. only is matched with "requests/client".
func recordRequests(t *testing.T, only *regexp.Regexp) {
	kept, err := harness.ReadRequests()
	if err != nil {
		t.Fatal(err)
	}
	dir := harness.RunDir(t)
	clients := setUpClients(t, dir)
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	b, tap := tappedBroker(ctx, t, dir)
	l := &listening{t: t, tap: tap, only: only, kept: kept, write: os.Getenv("STRANGERS_WRITE") == "1"}
	for _, cl := range clients {
		l.to(requestsName(cl), func() error { return recordClient(ctx, t, cl, tap, b.Addr()) })
	}
	l.to("kafka-tools-"+harness.Kafka(t).Version, func() error { return recordTools(ctx, t, dir, tap.ln.Addr().String()) })
}

// listening compares what clients send with the files.
type listening struct {
	t     *testing.T
	tap   *requestTap
	only  *regexp.Regexp
	kept  map[string]harness.RequestFile
	write bool
}

// to listens to a client while it is used. To write, it is used again with lower
// versions on offer than it has sent, until it sends nothing new.
func (l *listening) to(name string, use func() error) {
	if !l.only.MatchString("requests/" + name) {
		return
	}
	l.tap.offerAll()
	err := use()
	seen := l.tap.take()
	if err != nil || len(seen) == 0 {
		l.t.Errorf("%s, of which %d kinds of requests were seen: %v", name, len(seen), err)
		return
	}
	l.t.Logf("%s sends %d kinds of requests; not in its file: %s", name, len(seen), seen.Missing(l.kept[name]))
	if !l.write {
		if unknown := seen.Missing(slices.Collect(maps.Values(l.kept))...); unknown != "nothing" {
			l.t.Errorf("%s sends what no file of %s has: %s; make strangers ONLY=requests WRITE=1 adds it", name, harness.RequestsDir, unknown)
		}
		return
	}
	all := maps.Clone(seen)
	for len(seen) > 0 {
		l.tap.offerBelow(all)
		if err := use(); err != nil {
			l.t.Logf("%s, offered less: %v", name, err) // it does not go back so far
		}
		seen = l.tap.take()
		maps.DeleteFunc(seen, func(kind harness.APIVersion, _ []byte) bool { return all[kind] != nil })
		maps.Copy(all, seen)
	}
	if err := writeRequests(name, l.kept[name].With(all)); err != nil {
		l.t.Fatal(err)
	}
}

// tappedBroker starts a broker that clients reach through a tap.
func tappedBroker(ctx context.Context, t *testing.T, dir string) (*harness.Broker, *requestTap) {
	b := harness.MakeBroker(t, dir+"/kafka", 1)
	at := harness.Loopback(harness.FreePort(t))
	b.Settings = []string{"advertised.listeners=PLAINTEXT://" + at, "log.retention.ms=-1",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS"}
	tap := startRequestTap(t, at, b.Addr(), harness.ReadProtocolDoc(t, "../docs/reference/apis.md").APIs)
	err := b.Format(ctx)
	if err == nil {
		err = b.Start(ctx)
	}
	if err == nil {
		err = (&harness.Side{Name: "kafka", Addr: b.Addr(), Members: map[string]string{}}).Prepare(ctx)
	}
	if err != nil {
		t.Fatal(err)
	}
	return b, tap
}

// requestsName is a client's name as a file's.
func requestsName(cl *compatClient) string {
	version, _, _ := strings.Cut(cl.version, " ")
	return strings.ToLower(strings.ReplaceAll(cl.name, " ", "-")) + "-" + version
}

// recordClient has one client read in a group, and then do everything else. direct
// is the broker itself.
func recordClient(ctx context.Context, t *testing.T, cl *compatClient, tap *requestTap, direct string) error {
	at := tap.ln.Addr().String()
	member, err := cl.start("group", "bootstrap="+at, "topic=read", "group="+harness.RecordedGroup)
	if err != nil {
		return err
	}
	says := func(event string) error {
		return member.waitFor(ctx, 30*time.Second, event, func(all []string) bool {
			return slices.ContainsFunc(parseEvents(all), func(e compatEvent) bool { return e.Event == event })
		})
	}
	if err = says("assigned"); err == nil { // some read what comes from then on
		for p := range int32(2) {
			_, _, _, failed := harness.RawProduceBytes(ctx, direct, "read", p, harness.FixedBatch("four").Fixed(nil), 20*time.Second)
			err = errors.Join(err, failed)
		}
		if err = errors.Join(err, says("record")); err == nil {
			err = tap.heard(ctx, kmsg.Heartbeat)
		}
	}
	err = errors.Join(err, member.stop(ctx)) // it commits at the end, if not before
	if err == nil && cl.knowsConsumerProtocol() {
		if member, err = cl.start("group", "bootstrap="+at, "topic=read", "group="+harness.RecordedEpochGroup, "protocol=consumer"); err == nil {
			err = errors.Join(says("assigned"), member.stop(ctx))
		}
	}
	s := &session{cl: cl}
	for _, feature := range recordedFeatures {
		name, args, _ := strings.Cut(feature, " ")
		if _, err := s.do(ctx, time.Minute, name, append([]string{"bootstrap=" + at}, strings.Fields(args)...)...); err != nil {
			t.Logf("%s, %s: %v", cl.id(), name, err) // a client need not know everything
		}
	}
	return errors.Join(err, s.close())
}

// writeRequests writes a client's file.
func writeRequests(client string, all harness.RequestFile) error {
	var b strings.Builder
	for _, kind := range all.Kinds() {
		frame := harness.RandomID.ReplaceAll(all[kind], []byte(harness.NoID))
		binary.BigEndian.PutUint32(frame[4:], 0) // the correlation id
		fmt.Fprintf(&b, "%s %d %s\n", kmsg.NameForKey(kind.Key), kind.Version, base64.StdEncoding.EncodeToString(frame))
	}
	if err := os.MkdirAll(harness.RequestsDir, 0o755); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(harness.RequestsDir, client+".txt"), []byte(b.String()), 0o644)
}
