package slips

import (
	"context"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"lockstep/configs"
	"lockstep/internal/demo/embedded"
	"lockstep/internal/node"
	"lockstep/internal/testkit/simnet"
	"lockstep/internal/testkit/slowdisk"
)

const (
	kafkaPort  = 9092
	brokerPort = 19092
	adminPort  = 7501
)

// machine has a node and, unless that is a witness, a broker.
type machine struct {
	r       *round
	id      int32
	witness bool
	dir     string
	host    simnet.Host
	pace    *slowdisk.Disk // of data_dir
	faults  brokerFaults

	node   node.Process     // nil while it is stopped
	broker *embedded.Broker // the same
	conns  map[int]net.Conn // the clients', by port

	disk      *disk             // what the broker runs on
	unmounted *disk             // its own volume, while it runs without
	settings  map[string]string // where its file differs from the other brokers'

	ordered map[string]time.Time // when the operator last ordered the rebuild of a topic

	shownEpochs map[partition]int32 // by its node; owned by the machine's observer

	cleaned       time.Time // when the broker's log cleaner last ran
	conflictSince time.Time // zero while the operator sees no conflict of keys
}

// disk holds a broker's files.
type disk struct {
	dir     string
	records offsets // as last read
}

func newMachine(r *round, id int32, parent string) *machine {
	m := &machine{r: r, id: id, witness: int(id) > r.plan.brokers(), dir: filepath.Join(parent, fmt.Sprint(id)), host: r.net.Host(id),
		pace: slowdisk.New(r.seed, id), conns: make(map[int]net.Conn), ordered: make(map[string]time.Time), shownEpochs: make(map[partition]int32)}
	r.must(os.Mkdir(m.dir, 0o750))
	m.disk = m.newDisk()

	r.net.SetLength(id, id, -time.Second) // no delay within a machine, so a census takes no time
	return m
}

func (m *machine) String() string          { return fmt.Sprint(m.id) }
func (m *machine) address(port int) string { return fmt.Sprintf("node-%d:%d", m.id, port) }
func (m *machine) dataDir() string         { return filepath.Join(m.dir, "data") }

func (m *machine) newDisk() *disk {
	dir, err := os.MkdirTemp(m.dir, "disk-")
	m.r.must(err)
	return &disk{dir: dir}
}

// config has small sizes and rates, so that a megabyte leaves the Raft logs, and takes seconds to copy.
func (m *machine) config() configs.Config {
	var peers []string
	for _, p := range m.r.machines {
		peers = append(peers, fmt.Sprintf("%d=%s", p.id, simnet.Address(p.id)))
	}

	sets := []string{fmt.Sprint("node.id=", m.id), "cluster.id=slips", "data_dir=" + m.dataDir(),
		"admin.listen=" + m.address(adminPort), "admin.token_file=" + m.r.tokenFile(), "raft.insecure=true", "raft.bootstrap_quorum=all",
		"raft.peers=" + strings.Join(peers, ","), fmt.Sprint("raft.groups=", m.r.plan.Groups),
		"raft.max_entry_bytes=1100KiB", "raft.segment_bytes=1100KiB"}
	if !m.r.plan.UsersSettings {
		sets = append(sets, "raft.commit_timeout=200ms")
	}
	if m.r.plan.ShortLogs {
		sets = append(sets, "raft.snapshot_bytes=64KiB", "raft.log_retain_bytes=0")
	}
	if m.r.plan.SavesNothing && !m.witness {
		sets = append(sets, "recovery.save_bytes=0")
	}
	if m.witness {
		sets = append(sets, "node.witness=true")
	} else {
		sets = append(sets, "listeners=PLAINTEXT://"+m.address(kafkaPort), "broker.bootstrap_server="+m.address(brokerPort))
	}
	if !m.witness && !m.r.plan.UsersSettings {
		sets = append(sets, "broker.trust_after=1s", "recovery.copy_bytes_per_second=64KiB", "topics.retention_check_interval=5s")
	}

	cfg, err := configs.Load("", append(sets, m.r.plan.sets...), nil)
	m.r.must(err)
	return cfg
}

// brokerSettings names every key that a slip changes, because the embedded broker remembers earlier values.
func (m *machine) brokerSettings() map[string]string {
	s := map[string]string{"authorizer.class.name": "", "message.max.bytes": "1048588", "log.retention.ms": "604800000",
		"log.retention.bytes": "-1", "log.message.timestamp.type": "CreateTime", "log.cleanup.policy": "delete"}
	if m.r.plan.Authorizer {
		s["authorizer.class.name"] = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
	}

	maps.Copy(s, m.settings)
	return s
}

// start starts what does not run.
func (m *machine) start() {
	m.startBroker()
	m.startNode()
}

func (m *machine) startNode() {
	if m.node != nil {
		return
	}

	m.newNode()
	m.r.must(m.node.Open())
}

func (m *machine) newNode() {
	n, err := node.NewProcess(m.host, m.config(), "", "test", m.r.log.Named("node-"+m.String()), node.LogOutput{})
	m.r.must(err)
	n.WrapStores(slowdisk.Stores(m.pace.Wait))
	m.node = n
}

func (m *machine) startBroker() {
	if m.witness || m.broker != nil {
		return
	}

	ln, err := m.host.Listen(context.Background(), m.address(brokerPort))
	m.r.must(err)
	m.broker, err = embedded.OpenOn(slowListener{ln, &m.faults},
		embedded.Config{DataDir: m.disk.dir, Settings: m.brokerSettings(), Logger: m.r.log.Named("broker-" + m.String())})
	m.r.must(err)
	m.faults.control(m.broker.Cluster)
}

func (m *machine) stop() {
	m.stopNode()
	m.stopBroker()
}

// stopNode hands nothing over, like a failure.
func (m *machine) stopNode() {
	if m.node == nil {
		return
	}

	defer m.pace.Release()()
	m.hangUp(kafkaPort)
	if err := m.node.Close(); err != nil {
		m.r.t.Errorf("stop node %s: %v", m, err)
	}
	m.node = nil
}

func (m *machine) stopBroker() {
	if m.broker == nil {
		return
	}

	if !m.r.t.Failed() {
		m.readDisk()
	}
	m.hangUp(brokerPort)
	m.broker.Close()
	m.broker = nil
}

func (m *machine) tick() {
	if m.broker != nil {
		m.broker.Cluster.ApplyRetention()
		m.clean()
	}
	if m.node != nil {
		m.r.must(m.node.Err())
	}
}

// running returns the machines whose nodes run.
func (r *round) running() (out []*machine) {
	for _, m := range r.machines {
		if m.node != nil {
			out = append(out, m)
		}
	}
	return out
}
