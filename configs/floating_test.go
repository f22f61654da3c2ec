package configs

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

func TestFloatingAddresses(t *testing.T) {
	c, err := loadShared(t, []string{"node.id=1", "floating.addresses= 2 = [2001:DB8::12] ,1=::ffff:192.0.2.11,1=2001:db8::11,"})
	if err != nil {
		t.Fatal(err)
	}
	if got, want := fmt.Sprint(c.FloatingAddresses()), "[2=2001:db8::12 1=192.0.2.11 1=2001:db8::11]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if want := "floating.addresses=[1=192.0.2.11 1=2001:db8::11 2=2001:db8::12]"; !strings.Contains(c.Shared(), want) {
		t.Errorf("the nodes compare %q, without %s", c.Shared(), want)
	}

	c.Node.Witness = true
	if got := c.FloatingAddresses(); got != nil {
		t.Errorf("a witness has %v", got)
	}
}

func TestMistakesOfFloatingAddressesAndTheBootstrapName(t *testing.T) {
	const own = "floating.addresses=1=192.0.2.11"
	for sets, want := range map[string]string{
		"floating.addresses=192.0.2.11":                                        "node's id",
		"floating.addresses=1=kafka.example":                                   "not an IP address",
		"floating.addresses=1=192.0.2.11/24":                                   "prefix length",
		"floating.addresses=1=127.0.0.2":                                       "cannot move",
		"floating.addresses=1=fe80::1":                                         "cannot move",
		"floating.addresses=2=192.0.2.12":                                      "this node has no address",
		own + ",2=192.0.2.11":                                                  "listed twice",
		own + ",1=192.0.2.12":                                                  "such an address already",
		own + " raft.advertise=192.0.2.11:740":                                 "raft has this address",
		own + " floating.socket=socket":                                        "absolute path",
		own + " listeners=INTERNAL://192.0.2.1:9092,EXTERNAL://192.0.2.1:9093": "bind one to 0.0.0.0",

		"bootstrap_name=kafka.example:9092": "not a DNS name",
		"bootstrap_name=192.0.2.1":          "not a DNS name",
		"bootstrap_name=KAFKA-1.":           "advertised_listeners has it",
	} {
		if _, err := loadShared(t, strings.Fields("node.id=1 "+sets)); !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", sets, err, want)
		}
	}
}

func FuzzFloatingAddresses(f *testing.F) {
	for _, entry := range []string{"1=192.0.2.11", "2=[2001:db8::1]", "=", "1=fe80::1%eth0"} {
		f.Add(entry)
	}
	f.Fuzz(func(t *testing.T, entry string) {
		if a, err := parseFloatingAddress(entry); err == nil {
			if again, err := parseFloatingAddress(a.String()); err != nil || again != a {
				t.Errorf("%q is read as %v, and that as %v, %v", entry, a, again, err)
			}
		}
	})
}
