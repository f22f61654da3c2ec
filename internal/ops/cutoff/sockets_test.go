package cutoff

import (
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

const (
	tcpTable = `  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 0100007F:2384 00000000:0000 0A 00000000:00000000 00:00000000 00000000   999        0 101 1 0000000000000000 100 0 0 10 0
   1: 0100007F:2384 0200007F:9C40 06 00000000:00000000 03:00001234 00000000     0        0 0 3 0000000000000000
`
	tcp6Table = `  sl  local_address remote_address st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 0000000000000000FFFF00000100007F:2384 0000000000000000FFFF00000200007F:9C41 01 00000000:0000002A 00:00000000 00000000 999 0 102 1
   1: 00000000000000000000000001000000:2384 00000000000000000000000001000000:9C42 01 0000002A:00000000 00:00000000 00000000 999 0 103 1
`
)

func TestSocketsAreReadWithAndWithoutIPv6(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	writeTable := func(name, table string) {
		t.Helper()
		if err := os.MkdirAll(filepath.Join(dir, "net"), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, "net", name), []byte(table), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	at := netip.MustParseAddrPort

	if _, err := socketsIn(dir); err == nil {
		t.Error("a missing table of IPv4 sockets is not an error")
	}

	writeTable("tcp", tcpTable)
	want := []socket{
		{local: at("127.0.0.1:9092"), remote: at("0.0.0.0:0"), listens: true, link: "socket:[101]"},
		{local: at("127.0.0.1:9092"), remote: at("127.0.0.2:40000"), link: "socket:[0]"},
	}
	if got, err := socketsIn(dir); err != nil || !slices.Equal(got, want) {
		t.Errorf("without IPv6: got %v, %v; want %v", got, err, want)
	}

	writeTable("tcp6", tcp6Table)
	want = append(want,
		socket{local: at("127.0.0.1:9092"), remote: at("127.0.0.2:40001"), unread: true, link: "socket:[102]"},
		socket{local: at("[::1]:9092"), remote: at("[::1]:40002"), link: "socket:[103]"})
	if got, err := socketsIn(dir); err != nil || !slices.Equal(got, want) {
		t.Errorf("with IPv6: got %v, %v; want %v", got, err, want)
	}
}
