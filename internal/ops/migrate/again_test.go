package migrate

import (
	"os"
	"path/filepath"
	"testing"

	"lockstep/internal/ops/setup"
)

func TestBrokerOfAnUnfinishedExchangeIsNotTakenForTheMigratedOne(t *testing.T) {
	fakeSystemctl(t)
	config := filepath.Join(t.TempDir(), "etc/lockstep/lockstep.yaml")
	if err := (Broker{Unit: "lockstep-kafka.service", File: "/new.properties"}).service(config).Order(); err != nil {
		t.Fatal(err)
	}
	if b, err := storedBroker("", config); err != nil || b.Unit != "lockstep-kafka.service" {
		t.Fatalf("the only broker is %+v: %v", b, err)
	}

	if err := setup.NodeDropIn(config, "after-broker.conf").Write("[Unit]\nAfter=kafka.service\n"); err != nil {
		t.Fatal(err)
	}
	if b, err := storedBroker("", config); err != nil || b.Unit != "kafka.service" {
		t.Errorf("the broker that release 1.4.0 has migrated is %+v: %v", b, err)
	}
}

func TestStoredFileMustBeTheRunningBrokers(t *testing.T) {
	dir := t.TempDir()
	stored, moved := filepath.Join(dir, "stored"), filepath.Join(dir, "moved")
	for _, path := range []string{stored, moved} {
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink(stored, stored+".link"); err != nil {
		t.Fatal(err)
	}

	if err := checkSameFile(stored+".link", stored); err != nil {
		t.Error(err)
	}
	if checkSameFile(moved, stored) == nil {
		t.Error("the guard would go on checking a file that the broker does not read")
	}
}
