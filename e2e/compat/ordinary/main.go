//go:build e2e

// Command ordinary is java/Ordinary.java with the Go libraries: ordinary BOOTSTRAP NAME. The name
// begins with that of the library. Each library has a file of its own, which ../../releases builds
// together with this one against older releases.
package main

import (
	"cmp"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"
)

// library has the roles of an application. Each runs in a goroutine.
type library struct {
	produce  func(c client, topic string)
	consume  func(client)
	transact func(client) // nil if the library has no transactions
	// assign reads one partition of the first topic from an offset on, outside any group.
	assign func(c client, partition int32, offset int64)
}

var libraries = map[string]library{}

// start runs only the consumers if the test has given them offsets.
func (l library) start(c client) {
	go l.consume(c)
	if offsets := os.Getenv("ORDINARY_OFFSETS"); offsets != "" {
		for partition, offset := range strings.Split(offsets, ",") {
			go l.assign(c, int32(partition), must(strconv.ParseInt(offset, 10, 64)))
		}
		return
	}

	for _, topic := range topics() {
		go l.produce(c, topic)
	}
	if l.transact != nil {
		go l.transact(c)
	}
}

var (
	firstTopic  = cmp.Or(os.Getenv("ORDINARY_TOPIC"), "orders")
	secondTopic = os.Getenv("ORDINARY_SECOND_TOPIC")
	every       = milliseconds("ORDINARY_RECORD_MS", "50")
	halfway     = milliseconds("ORDINARY_TRANSACTION_MS", "500") / 2
)

// client is an application's whole configuration.
type client struct {
	bootstrap []string
	name      string
}

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: ordinary BOOTSTRAP NAME")
	}
	c := client{strings.Split(os.Args[1], ","), os.Args[2]}
	for name, l := range libraries {
		if strings.HasPrefix(c.name, name) {
			l.start(c)
			select {}
		}
	}
	log.Fatalf("%s does not begin with the name of a library", c.name)
}

func milliseconds(variable, otherwise string) time.Duration {
	return time.Duration(must(strconv.Atoi(cmp.Or(os.Getenv(variable), otherwise)))) * time.Millisecond
}

func say(what ...any) { fmt.Fprintln(os.Stdout, append([]any{time.Now().UnixMilli()}, what...)...) }

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

func (c client) id(n int) string { return fmt.Sprintf("%s-%d", c.name, n) }

func (c client) clientID(role string) string { return "ordinary." + c.name + "." + role }

func topics() []string { return strings.Fields(firstTopic + " " + secondTopic) }

// roleOn is the name under which a producer or the consumer reports the records of a topic.
func roleOn(topic, role string) string {
	if topic == secondTopic {
		return "second-" + role
	}
	return role
}

// waitWhileIdle returns when the test wants records again.
func waitWhileIdle() {
	for {
		if _, err := os.Stat(os.Getenv("ORDINARY_IDLE_FILE")); err != nil {
			return
		}
		<-time.After(200 * time.Millisecond)
	}
}

// sendForEver calls send with one id after the other.
func (c client) sendForEver(send func(id string)) {
	for n := 0; ; n++ {
		waitWhileIdle()
		send(c.id(n))
		<-time.After(every)
	}
}
