package relay

import (
	"context"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"lockstep/internal/sys/watch"
)

const (
	tcpTable = `  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 00000000:270F 00000000:0000 0A 00000000:00000000 00:00000000 00000000 0 0 101
   1: 020013AC:4A94 00000000:0000 0A 00000000:00000000 00:00000000 00000000 0 0 102
   2: 00000000:9C40 030013AC:2384 01 00000000:00000000 00:00000000 00000000 0 0 103
`
	tcp6Table = `  sl  local_address remote_address st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 00000000000000000000000000000000:24B8 00000000000000000000000000000000:0000 0A 00000000:00000000 00:00000000 00000000 0 0 104
   1: 0000000000000000FFFF0000020013AC:4A95 00000000000000000000000000000000:0000 0A 00000000:00000000 00:00000000 00000000 0 0 105
`
)

func TestPortsOfOneAddressAreNotListed(t *testing.T) {
	proc := t.TempDir()
	writeTable := func(name, table string) {
		t.Helper()
		if err := os.MkdirAll(filepath.Join(proc, "net"), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(proc, "net", name), []byte(table), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	writeTable("tcp", tcpTable)
	if got := openPorts(proc); !slices.Equal(got, []string{"9999"}) {
		t.Errorf("without IPv6: %q", got)
	}
	writeTable("tcp6", tcp6Table)
	if got := openPorts(proc); !slices.Equal(got, []string{"9999", "9400"}) {
		t.Errorf("with IPv6: %q", got)
	}
}

func TestMirrorPassesListedPortsButTheNodes(t *testing.T) {
	front, back := pair(t)
	node, port, _ := net.SplitHostPort(front)
	broker, _, _ := net.SplitHostPort(back)

	var all sync.WaitGroup
	t.Cleanup(all.Wait)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	say := func(l net.Listener, text string) {
		all.Go(func() {
			accept(ctx, l, func(c net.Conn) {
				_, _ = io.WriteString(c, text)
				c.Close()
			})
		})
	}
	say(listen(t, back), "metrics")
	list := listen(t, broker+":0")
	say(list, "7400 "+port+"\n")
	all.Go(func() { Mirror{List: list.Addr().String(), Host: node, Except: []int{7400}}.Run(ctx) })

	c, err := dial(ctx, front)
	for err != nil && watch.Pause(ctx, time.Millisecond) {
		c, err = dial(ctx, front)
	}
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	if got, _ := io.ReadAll(c); string(got) != "metrics" {
		t.Errorf("the client got %q", got)
	}
	listen(t, node+":7400")
}
