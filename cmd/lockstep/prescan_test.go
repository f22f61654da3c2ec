package main

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"
	"time"

	"lockstep/internal/admin"
	"lockstep/internal/broker"
	"lockstep/internal/node/prescanfile"
	"lockstep/internal/ops/doctor"
	"lockstep/internal/sys/watch"
)

var readInThePause = regexp.MustCompile(`took over from the broker.*read-bytes\D+(\d+)`)

// readInPause waits for the takeover of node 1, and returns how many bytes it has read.
func (c founderCluster) readInPause() int {
	c.t.Helper()
	for watch.Pause(c.ctx, 50*time.Millisecond) {
		req, _ := http.NewRequestWithContext(c.ctx, http.MethodGet, "http://"+c.nodes[1].cfg.Admin.Listen+"/log", nil) // the address is valid
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			c.t.Fatal(err)
		}
		log, _ := io.ReadAll(resp.Body) // it is asked again
		_ = resp.Body.Close()
		if found := readInThePause.FindSubmatch(log); found != nil {
			bytes, _ := strconv.Atoi(string(found[1])) // they are digits
			return bytes
		}
	}
	c.t.Fatal("the node has not taken over")
	return 0
}

var prescannedTopics = []string{"a", "b", "c", "d"}

// mostInPause allows each of their two partitions two small batches: the last one that was read before, and a new one.
const mostInPause = 4 * 2 * 2 * 90

func (c founderCluster) fillBroker(batches int) broker.Config {
	addr := c.nodes[1].cfg.Broker.BootstrapServer
	direct := c.client(addr)
	for _, topic := range prescannedTopics {
		c.createOnBroker(direct, topic, 2)
		c.produce(direct, topic, "old", 2, batches)
	}
	return broker.Config{BootstrapServer: addr}
}

func TestPauseOfTheMoveDoesNotGrowWithTheData(t *testing.T) {
	t.Parallel()
	for _, batches := range []int{5, 50} {
		t.Run(fmt.Sprint(batches), func(t *testing.T) {
			c := newFounderCluster(t, 2, moveSettings)
			cfg, bc := c.nodes[1].cfg, c.fillBroker(batches)
			if _, err := (doctor.RunningBroker{}).ExamineBeforeMigration(c.ctx, cfg, bc, io.Discard); err != nil {
				t.Fatal(err)
			}
			direct := c.client(bc.BootstrapServer)
			c.createOnBroker(direct, "0-new", 1)
			for _, topic := range prescannedTopics {
				c.produce(direct, topic, "new", 2, 1)
			}

			c.start(1)
			if read := c.readInPause(); read == 0 || read > mostInPause {
				t.Errorf("%d bytes were read in the pause, want at most %d", read, mostInPause)
			}
			if _, err := os.Stat(prescanfile.Of(cfg).Path); err == nil {
				t.Error("the doctor's file is left")
			}

			// A copy is checked against the hashes.
			c.startBroker(2, c.nodes[2].cfg.DataDir+"-broker")
			c.start(2)
			c.mustRun(1, "members", "set", cfg.Raft.Peers[0].String(), cfg.Raft.Peers[1].String(), "--wait", "1m")
			c.mustRun(1, "verify")
		})
	}
}

// The chart's node runs, and cannot reach the broker, while a Job reads.
func TestWaitingNodeIsGivenWhatWasRead(t *testing.T) {
	c := newFounderCluster(t, 1, moveSettings)
	encoded, err := doctor.Prescan(c.ctx, c.fillBroker(20), io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	c.nodes[1].stopBroker()
	c.start(1)

	client, cfg := admin.NewClient(nil), c.nodes[1].cfg
	defer client.Close()
	if err := client.StorePrescan(c.ctx, cfg.Admin.Listen, encoded); err != nil {
		t.Fatal(err)
	}
	if client.StorePrescan(c.ctx, cfg.Admin.Listen, encoded[1:]) == nil {
		t.Error("nonsense is stored")
	}

	c.startBroker(1, filepath.Join(filepath.Dir(cfg.DataDir), "broker"))
	if read := c.readInPause(); read == 0 || read > mostInPause {
		t.Errorf("%d bytes were read in the pause, want at most %d", read, mostInPause)
	}
}

func TestDamagedFileOfTheDoctorOnlyCostsTime(t *testing.T) {
	c := newFounderCluster(t, 1, moveSettings)
	c.fillBroker(5)
	if err := prescanfile.Of(c.nodes[1].cfg).Save([]byte("nonsense")); err != nil {
		t.Fatal(err)
	}

	c.start(1)
	if read := c.readInPause(); read <= mostInPause {
		t.Errorf("only %d bytes were read", read)
	}
	c.read(c.kafka(1), "a", 0, 5)
}
