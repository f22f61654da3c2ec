package setup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const unitPath = "etc/systemd/system/lockstep-kafka.service"

// servingSite has node 2 with a broker that has records, a directory of its own, and a file that the operator has edited.
func servingSite(t *testing.T) (*site, InstallOptions) {
	s := newSite(t, plainBroker).create()
	o := s.withKafka(2)
	o.NewBroker.LogDir = s.onMachine(2, "disk/kafka")
	must(Install(o))

	write(t, filepath.Join(o.NewBroker.LogDir, "orders-0/0.log"), "records")
	for file, line := range map[string]string{s.installed(2, "lockstep-kafka.properties"): "authorizer.class.name=Own\n", s.onMachine(2, unitPath): "# mine\n"} {
		write(t, file, string(must(os.ReadFile(file)))+line)
	}

	o.NewBroker.LogDir = ""
	return s, o
}

func TestAnotherKafkaChangesOnlyTheUnit(t *testing.T) {
	for name, run := range map[string]func(*site, InstallOptions) (string, error){
		"with the folder": func(_ *site, o InstallOptions) (string, error) { return Install(o) },
		"by force":        func(_ *site, o InstallOptions) (string, error) { o.Force = true; return Install(o) },
		"without the folder": func(s *site, o InstallOptions) (string, error) {
			o.Folder = ""
			return UpgradeKafka(s.installed(2, configFile), o)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s, o := servingSite(t)
			old, unit := o.NewBroker.Kafka, s.onMachine(2, unitPath)
			before, want := contents(s.Root), contents(s.Root)

			o.NewBroker.Kafka = unpackedKafka(t, "4.4.0")
			want[unit] = strings.Replace(want[unit], "ExecStart="+old, "ExecStart="+o.NewBroker.Kafka, 1)
			steps := must(run(s, o))
			same(t, want, contents(s.Root))
			if !strings.Contains(steps, "daemon-reload") || !strings.Contains(steps, "drain 2 && systemctl restart lockstep-kafka\n") || strings.Contains(steps, "exchange") {
				t.Errorf("the steps:\n%s", steps)
			}

			o.NewBroker.Kafka = old
			must(run(s, o))
			same(t, before, contents(s.Root))
		})
	}
}

func TestAnotherKafkaReachesTheDropInThatCounts(t *testing.T) {
	s, o := servingSite(t)
	old := o.NewBroker.Kafka
	dropIn := write(t, s.onMachine(2, unitPath+".d/override.conf"),
		"[Service]\nExecStart=\nExecStart=/usr/bin/nice \\\n  "+old+"/bin/kafka-server-start.sh x\nExecStop="+old+"/bin/kafka-server-stop.sh\n")
	want := contents(s.Root)

	o.NewBroker.Kafka = unpackedKafka(t, "4.4.0")
	want[dropIn] = strings.Replace(want[dropIn], old, o.NewBroker.Kafka, 1)
	if steps := must(Install(o)); !strings.Contains(steps, "override.conf still names "+old) {
		t.Errorf("the steps:\n%s", steps)
	}
	same(t, want, contents(s.Root))
}

func TestNewDiskGetsTheKafkaThatFormatsIt(t *testing.T) {
	s := newSite(t, plainBroker).create()
	must(Install(s.withKafka(2)))
	if err := os.RemoveAll(s.onMachine(2, "var/lib/lockstep-kafka")); err != nil {
		t.Fatal(err)
	}

	o := s.withKafka(2)
	must(Install(o))
	if unit := contents(s.Root)[s.onMachine(2, unitPath)]; !strings.Contains(unit, "ExecStart="+o.NewBroker.Kafka+"/") || !exists(s.onMachine(2, "var/lib/lockstep-kafka/"+metaFile)) {
		t.Errorf("the storage is empty, or the unit is:\n%s", unit)
	}
}

func TestUpgradeMistakesChangeNothing(t *testing.T) {
	for want, spoil := range map[string]func(*site, *NewBroker){
		"is Kafka 3":         func(_ *site, b *NewBroker) { b.Kafka = unpackedKafka(t, "3.9.1") },
		"unpacked Apache":    func(_ *site, b *NewBroker) { b.Kafka = t.TempDir() },
		"would misread":      func(_ *site, b *NewBroker) { b.Kafka += "\nUser=root" },
		"no such Java":       func(_ *site, b *NewBroker) { write(t, storageTool(b.Kafka), "#!/bin/sh\necho no such Java; exit 1\n") },
		"has made no broker": func(_ *site, b *NewBroker) { b.Unit = "kafka" },
		"make its ExecStart": func(s *site, _ *NewBroker) {
			write(t, s.onMachine(2, unitPath+".d/override.conf"), "[Service]\nExecStart=\nExecStart=/usr/local/bin/my-kafka\n")
		},
	} {
		s, _ := servingSite(t)
		o := InstallOptions{NewBroker: NewBroker{Kafka: unpackedKafka(t, "4.4.0")}}
		spoil(s, &o.NewBroker)

		before := contents(s.Root)
		_, err := UpgradeKafka(s.installed(2, configFile), o)
		wantError(t, err, want)
		same(t, before, contents(s.Root))
	}
}
