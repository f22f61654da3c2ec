package lookup

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
)

var (
	errTimeout  = &net.DNSError{Name: "kafka", Err: "i/o timeout", IsTimeout: true}
	errNotFound = &net.DNSError{Name: "kafka", Err: "no such host", IsNotFound: true}
)

// site has one name, and a name server. The address "closed" refuses, and "silent" does not respond.
type site struct {
	mu        sync.Mutex
	delay     time.Duration
	err       error
	addresses []string
}

func (s *site) set(delay time.Duration, err error, addresses ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.delay, s.err, s.addresses = delay, err, addresses
}

func (s *site) LookupHost(ctx context.Context, _ string) ([]string, error) {
	s.mu.Lock()
	delay, addresses, err := s.delay, s.addresses, s.err
	s.mu.Unlock()

	select {
	case <-time.After(delay):
		return addresses, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

type connTo struct {
	net.Conn
	address string
}

func (*site) Dial(ctx context.Context, address string) (net.Conn, error) {
	switch address {
	case "closed:1":
		return nil, syscall.ECONNREFUSED
	case "silent:1":
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return connTo{address: address}, nil
}

func simulate(t *testing.T, verified bool, test func(*testing.T, *site, *Dialer)) {
	synctest.Test(t, func(t *testing.T) {
		s := &site{addresses: []string{"old"}}
		d := New(Config{Network: s, Verified: verified, InUse: func() []string { return []string{"kafka:1", ""} }, Of: "peers", Logger: hclog.NewNullLogger()})
		defer d.Close()
		test(t, s, d)
	})
}

func wantDial(t *testing.T, d *Dialer, address string, after time.Duration) {
	t.Helper()
	began := time.Now()
	c, err := d.Dial(t.Context(), "kafka:1")
	if err != nil || c.(connTo).address != address+":1" || time.Since(began) != after {
		t.Errorf("dialled %v, %v after %s, want %s after %s", c, err, time.Since(began), address, after)
	}
}

func TestOutageCostsOneShortWait(t *testing.T) {
	simulate(t, false, func(t *testing.T, s *site, d *Dialer) {
		wantDial(t, d, "old", 0)

		s.set(20*time.Second, errTimeout)
		wantDial(t, d, "old", patience)
		wantDial(t, d, "old", 0)
		<-time.After(time.Minute)
		wantDial(t, d, "old", 0)
	})
}

func TestNewAddressIsFound(t *testing.T) {
	simulate(t, true, func(t *testing.T, s *site, d *Dialer) {
		wantDial(t, d, "old", 0)
		s.set(time.Millisecond, nil, "new")
		wantDial(t, d, "new", time.Millisecond)

		s.set(5*time.Second, nil, "newer") // from the second name server
		wantDial(t, d, "new", patience)
		<-time.After(5 * time.Second)
		wantDial(t, d, "newer", 0)
	})
}

func TestFirstLookupOutlastsItsDial(t *testing.T) {
	simulate(t, true, func(t *testing.T, s *site, d *Dialer) {
		s.set(5*time.Second, nil, "old")
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()

		_, err := d.Dial(ctx, "kafka:1")
		if _, ok := errors.AsType[*net.DNSError](err); !ok {
			t.Errorf("%v, want an error of DNS", err)
		}
		wantDial(t, d, "old", 3*time.Second)
	})
}

func TestNameThatIsGone(t *testing.T) {
	simulate(t, true, func(t *testing.T, s *site, d *Dialer) {
		wantDial(t, d, "old", 0)
		s.set(0, errNotFound)
		wantDial(t, d, "old", 0)
	})

	simulate(t, false, func(t *testing.T, s *site, d *Dialer) {
		wantDial(t, d, "old", 0)
		for _, cause := range []error{errNotFound, errTimeout} { // an outage does not bring the address back
			s.set(0, cause)
			if c, err := d.Dial(t.Context(), "kafka:1"); !errors.Is(err, cause) {
				t.Errorf("dialled %v, %v without a handshake, want %v", c, err, cause)
			}
		}
	})
}

func TestRefusedPortIsSeenWithoutDNS(t *testing.T) {
	simulate(t, true, func(t *testing.T, s *site, d *Dialer) {
		s.set(0, nil, "closed")
		d.Open()
		synctest.Wait()

		for cause, named := range map[error]bool{errTimeout: false, errNotFound: true} {
			s.set(0, cause)
			if _, err := d.Dial(t.Context(), "kafka:1"); !errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, cause) != named {
				t.Errorf("after %v: %v", cause, err)
			}
		}
	})
}

func TestEveryAddressIsTried(t *testing.T) {
	simulate(t, true, func(t *testing.T, s *site, d *Dialer) {
		s.set(0, nil, "closed", "silent", "open")
		wantDial(t, d, "open", nextAfter)

		s.set(0, nil, "closed", "closed")
		if _, err := d.Dial(t.Context(), "kafka:1"); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("%v, want the refusal", err)
		}
	})
}

func TestFailingLookupsAreReportedWithoutADial(t *testing.T) {
	simulate(t, true, func(t *testing.T, s *site, d *Dialer) {
		metrics := prometheus.NewRegistry()
		metrics.MustRegister(d.Metric())
		var lines strings.Builder
		d.cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: &lines})
		d.Open()

		for _, c := range []struct {
			delay time.Duration
			err   error
			want  string
		}{{0, nil, ""}, {20 * time.Second, errTimeout, "lookups of kafka fail"}, {0, nil, ""}, {5 * time.Second, nil, "responds late"},
			{0, errNotFound, "no such host"}, {0, nil, ""}} {
			s.set(c.delay, c.err, "old")
			<-time.After(31 * time.Second)

			found := d.Findings()
			if (found == nil) != (c.want == "") || found != nil && !strings.Contains(found[0].What, c.want) {
				t.Errorf("%+v: %v", c, found)
			}
			if got, err := metrics.Gather(); err != nil || got[0].Metric[0].Gauge.GetValue() != float64(len(found)) {
				t.Errorf("%+v: the metric is %v, %v", c, got, err)
			}
		}

		d.Close()
		if log := lines.String(); strings.Count(log, "lookups fail") != 2 || strings.Count(log, "lookups work again") != 2 {
			t.Errorf("want two outages in the log:\n%s", log)
		}
	})
}
