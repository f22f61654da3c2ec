package cutoff

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lockstep/configs"
)

// inOwnNetwork reports whether the test runs in a network namespace of its own, under that program name. If not, it runs the
// test again in one.
func inOwnNetwork(t *testing.T, program string) bool {
	t.Helper()
	const inside = "CUTOFF_TEST_INSIDE"
	if os.Getenv(inside) != "" {
		return true
	}
	t.Parallel()

	unshared := func(script string, args ...string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), "unshare", append([]string{"--map-root-user", "--net", "bash", "-ec", script}, args...)...)
		cmd.Env = append(os.Environ(), inside+"=1", "PATH="+os.Getenv("PATH")+":/usr/sbin")
		return cmd
	}
	if out, err := unshared("ip link set lo up; nft list ruleset").CombinedOutput(); err != nil {
		t.Skipf("it needs a network namespace, ip and nft: %v %s", err, out)
	}
	if out, err := unshared(`ip link set lo up; exec -a "$0" "$@"`, program, os.Args[0], "-test.run=^"+t.Name()+"$").CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
	return false
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

var nodeListeners = []configs.Listener{{Port: 9092}}

const brokerAddr = "127.0.0.1:9092"

func listen(t *testing.T, addr string) net.Listener {
	return must(new(net.ListenConfig).Listen(t.Context(), "tcp", addr))
}

// isDropped tells a dropped packet from a refused one.
func isDropped(addr string) bool {
	c, err := (&net.Dialer{Timeout: 900 * time.Millisecond}).DialContext(context.Background(), "tcp", addr)
	if err == nil {
		_ = c.Close()
	}
	timeout, ok := errors.AsType[net.Error](err)
	return ok && timeout.Timeout()
}

func ruleset(t *testing.T) string {
	return string(must(exec.CommandContext(t.Context(), "nft", "list", "ruleset").Output()))
}

func TestOnlyClientsAreCutOff(t *testing.T) {
	if !inOwnNetwork(t, "java") {
		return
	}
	l := listen(t, ":9092")
	own := must(new(net.Dialer).DialContext(t.Context(), "tcp", brokerAddr))
	accepted := must(l.Accept())
	b := must(Find(t.Context(), nodeListeners, os.Getpid())) // as in a container
	defer b.Close()
	if rules := ruleset(t); rules != "" {
		t.Errorf("Find has made rules:\n%s", rules)
	}

	err := b.Stop(t.Context(), func() error {
		if !isDropped(brokerAddr) || isDropped("127.0.0.1:9093") {
			t.Errorf("the rules are\n%s", ruleset(t))
		}
		if rules := ruleset(t); !strings.Contains(rules, "9092 timeout 20s") {
			t.Errorf("the rules would outlive a killed process:\n%s", rules)
		}

		must(own.Write([]byte{1}))
		deadline := accepted.SetReadDeadline(time.Now().Add(10 * time.Second))
		_, err := accepted.Read(make([]byte, 1))
		return errors.Join(deadline, err, l.Close(), accepted.Close())
	})
	if rules := ruleset(t); err != nil || rules != "" {
		t.Errorf("%v\n%s", err, rules)
	}
}

// The move closes that listener, but its clients may commit until the broker stops.
func TestClientOfAnotherListenerIsCutOff(t *testing.T) {
	if !inOwnNetwork(t, "java") {
		return
	}
	const otherAddr = "127.0.0.1:9094"
	l, other := listen(t, brokerAddr), listen(t, otherAddr)
	own := must(new(net.Dialer).DialContext(t.Context(), "tcp", otherAddr))
	fromOwn := must(other.Accept())
	client := exec.CommandContext(t.Context(), "bash", "-c", "cat >/dev/tcp/127.0.0.1/9094")
	input := must(client.StdinPipe())
	if err := client.Start(); err != nil {
		t.Fatal(err)
	}
	fromClient := must(other.Accept())
	arrives := func(to io.Writer, at net.Conn, within time.Duration) bool {
		must(to.Write([]byte{1}))
		deadline := at.SetReadDeadline(time.Now().Add(within))
		_, err := at.Read(make([]byte, 1))
		return errors.Join(deadline, err) == nil
	}

	err := must(Find(t.Context(), nodeListeners, 0)).Stop(t.Context(), func() error {
		if arrives(input, fromClient, time.Second) || !arrives(own, fromOwn, 10*time.Second) || isDropped(otherAddr) {
			t.Errorf("the rules are\n%s", ruleset(t))
		}
		return l.Close()
	})
	if err := errors.Join(err, input.Close(), client.Wait()); err != nil {
		t.Error(err)
	}
}

func TestBrokerWithZooKeeperIsNotCutOff(t *testing.T) {
	if !inOwnNetwork(t, "java") {
		return
	}
	defer listen(t, brokerAddr).Close()
	defer must(os.Create(filepath.Join(t.TempDir(), "zookeeper-3.8.4.jar"))).Close()

	if _, err := Find(t.Context(), nodeListeners, 0); !errors.Is(err, ErrNotNeeded) {
		t.Error(err)
	}
}

func TestCutOffOutlastsACommandThatOnlySignals(t *testing.T) {
	if !inOwnNetwork(t, "java") {
		return
	}
	l := listen(t, brokerAddr)
	dropped := make(chan bool, 1)

	err := must(Find(t.Context(), nodeListeners, 0)).Stop(t.Context(), func() error {
		time.AfterFunc(time.Second, func() {
			dropped <- isDropped(brokerAddr) && !isDropped("127.0.0.2:9092")
			_ = l.Close()
		})
		return nil
	})
	if err != nil || !<-dropped {
		t.Errorf("the broker's address alone must be cut off until its port is closed: %v", err)
	}
}

func TestCutOffEndsBeforeACommandThatKeepsRunning(t *testing.T) {
	if !inOwnNetwork(t, "java") {
		return
	}
	l := listen(t, brokerAddr)

	err := must(Find(t.Context(), nodeListeners, 0)).Stop(t.Context(), func() error {
		if err := l.Close(); err != nil {
			return err
		}
		if !await(t.Context(), lease/2, func() bool { return ruleset(t) == "" }) {
			return errors.New("the port is still blocked, although the broker has closed it")
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

func TestClientsReturnAfterAFailure(t *testing.T) {
	if !inOwnNetwork(t, "java") {
		return
	}
	defer listen(t, brokerAddr).Close()
	b, noUnit := must(Find(t.Context(), nodeListeners, 0)), errors.New("no such unit")

	if err := b.Stop(t.Context(), func() error { return noUnit }); !errors.Is(err, noUnit) || ruleset(t) != "" {
		t.Errorf("after a failed command: %v\n%s", err, ruleset(t))
	}

	interrupted, cancel := context.WithCancel(t.Context())
	cancel()
	if err := b.Stop(interrupted, func() error { panic("the broker is stopped") }); err == nil || ruleset(t) != "" {
		t.Errorf("after an interruption: %v\n%s", err, ruleset(t))
	}
}

func TestAProxyOnThePortIsNoBroker(t *testing.T) {
	if !inOwnNetwork(t, "docker-proxy") {
		return
	}
	defer listen(t, brokerAddr).Close()

	if _, err := Find(t.Context(), nodeListeners, 0); err == nil {
		t.Error("its clients can be cut off")
	}
}
