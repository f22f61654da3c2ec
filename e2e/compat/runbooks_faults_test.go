//go:build e2e

package compat

import (
	"context"
	"os"
	"path/filepath"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/e2e/harness"
)

// Where the cluster goes on serving, a fault ends with records that the broken machine misses.

func (s *site) loseMachine() {
	s.replaceMachine(2)
	s.awaitAlarm()
	check(s.t, s.order())
}

func (s *site) loseDataDir() {
	check(s.t, s.host(2).units["lockstep"].Kill9())
	s.do(2, "find /var/lib/lockstep -mindepth 1 -delete; systemctl start lockstep")
	s.awaitAlarm()
	check(s.t, s.order())
}

func (s *site) loseBrokersDisk() {
	check(s.t, s.host(3).units["lockstep-kafka"].Kill9())
	s.do(3, "umount --lazy "+siteLogDir+"; mount -t tmpfs -o size=8g,mode=755 disk "+siteLogDir)
	s.awaitAlarm()
	check(s.t, s.order())
}

// loseMajority follows healed, so node 1 has every record.
func (s *site) loseMajority() {
	s.replaceMachine(2)
	s.replaceMachine(3)
	s.awaitAlarm()
}

// upgradeKafka follows the page to the newest release, from which the case then goes back.
func (s *site) upgradeKafka() {
	newest := harness.KafkaRelease(s.t, harness.NewestKafka)
	packKafka(s.t, s.dir, newest, "/opt/new-jars")
	s.do(2, "mkdir /opt/new-jars; mount --bind '"+filepath.Dir(newest.Libs)+"' /opt/new-jars")

	s.follow(s.pages["reboot"], "Upgrade the Kafka")
	check(s.t, s.healed())
	s.wantKafka(2, newest.Version)
}

// wantKafka checks the release that a broker has logged at its last start.
func (s *site) wantKafka(id int, version string) {
	s.do(id, "grep -h 'Kafka version: ' /var/log/lockstep-kafka/server.log | tail -n 1 | tee /dev/stderr | grep -F 'Kafka version: "+version+"'")
}

// loseAllButAnArchive leaves the archive of one broker, and a new cluster that has never run.
func (s *site) loseAllButAnArchive() {
	s.follow(s.pages["broker-archive"], "Back up one")
	kept := filepath.Join(s.dir, "kafka.tar")
	check(s.t, os.Rename(filepath.Join(s.host(2).dir, "home/kafka.tar"), kept))

	for id := 1; id <= 3; id++ {
		s.replaceMachine(id)
	}
	s.install("", "")
	check(s.t, os.Rename(kept, filepath.Join(s.host(1).dir, "home/kafka.tar")))
}

func (s *site) cutLink() {
	s.do(3, "nft add rule ip cut in ip saddr "+s.host(2).addr+" drop")
	s.awaitAlarm()
	check(s.t, s.order())
}

func (s *site) deleteOrders() {
	s.do(1, "lockstep backup now; "+siteKafka+"/bin/kafka-topics.sh --bootstrap-server "+firstBroker+" --delete --topic orders")
	harness.WaitFor(s.t, "a point without the topic", sitePatience, func(context.Context) error {
		return s.try(1, "lockstep backup now; lockstep backup list --topic orders | grep deleted")
	})
}

// fillDisks writes the topic clicks, and then leaves each broker less than the reserve, which is a tenth of its disk.
func (s *site) fillDisks() {
	s.createClicks()
	records := make([]*kgo.Record, 512)
	for i := range records {
		records[i] = &kgo.Record{Topic: "clicks", Partition: int32(i % 3), Value: make([]byte, 64<<10)}
	}
	check(s.t, s.produce(records))
	s.do(1, "lockstep verify")

	s.resizeDisks("$(( $(df -k --output=used " + siteLogDir + " | tail -1) * 100 / 93 ))k")
	s.awaitAlarm()
}

func (s *site) resizeDisks(size string) {
	for id := 1; id <= 3; id++ {
		s.do(id, "mount -o remount,size="+size+" "+siteLogDir)
	}
}

// awaitAlarm keeps the operator from being faster than the nodes, which need a moment to notice a fault.
func (s *site) awaitAlarm() {
	harness.WaitFor(s.t, "the nodes to notice the fault", sitePatience, func(context.Context) error {
		return s.try(1, "lockstep status | grep 'NOT HEALTHY'")
	})
}

func (s *site) createClicks() { createAlone(s.t, firstBroker, "clicks", 3, nil) }
