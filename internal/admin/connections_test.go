package admin

import (
	"bufio"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
)

func TestLeakedConnectionsMakeRoom(t *testing.T) {
	entered, release := make(chan struct{}), make(chan struct{})
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		entered <- struct{}{}
		<-release
	}))
	s.Config.ConnState = (&connections{limit: 2, log: hclog.NewNullLogger(), open: make(map[net.Conn]time.Time)}).track
	s.Start()
	defer s.Close()

	dial := func() net.Conn {
		c, err := net.Dial("tcp", s.Listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		c.SetDeadline(time.Now().Add(time.Minute))
		return c
	}
	ask := func() net.Conn {
		c := dial()
		if _, err := io.WriteString(c, "GET / HTTP/1.1\r\nHost: a\r\n\r\n"); err != nil {
			t.Fatal(err)
		}
		<-entered
		return c
	}

	first, leaked, second, refused := ask(), dial(), ask(), dial()
	for _, c := range []net.Conn{leaked, refused} {
		if _, err := c.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Errorf("a connection above the limit: %v, want it closed", err)
		}
	}

	close(release)
	for _, c := range []net.Conn{first, second} {
		if _, err := http.ReadResponse(bufio.NewReader(c), nil); err != nil {
			t.Errorf("a request that was being served: %v", err)
		}
	}
}
