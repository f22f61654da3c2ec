package relay

import (
	"context"
	"io"
	"net"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"lockstep/internal/sys/watch"
)

const socketTable = `  sl  local_address rem_address   st tx_queue rx_queue
   0: 00000000:270F 00000000:0000 0A 00000000:00000000
   1: 020013AC:4A94 00000000:0000 0A 00000000:00000000
   2: 00000000:9C40 030013AC:2384 01 00000000:00000000
   0: 00000000000000000000000000000000:24B8 00000000000000000000000000000000:0000 0A 00000000:00000000
   1: 0000000000000000FFFF0000020013AC:4A95 00000000000000000000000000000000:0000 0A 00000000:00000000
`

func TestPortsOfOneAddressAreNotListed(t *testing.T) {
	if got := openPorts(socketTable); !slices.Equal(got, []string{"9999", "9400"}) {
		t.Errorf("%q", got)
	}
}

func FuzzOpenPorts(f *testing.F) {
	f.Add(socketTable)
	f.Fuzz(func(t *testing.T, table string) {
		for _, port := range openPorts(table) {
			if _, err := strconv.ParseUint(port, 10, 16); err != nil {
				t.Error(err)
			}
		}
	})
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
