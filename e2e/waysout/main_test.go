//go:build e2e

// Package waysout crosses every way out of a disaster with every kind of application. The expected results are those of a plain
// broker after kill -9, except for the losses that the manual states.
package waysout

import (
	"testing"

	"lockstep/e2e/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// way is a disaster and the manual's steps out of it.
type way struct {
	name     string
	take     func(*run) // returns when clients are served at the address of the first machine
	machines int        // 0 is a broker without Lockstep
	backup   bool
	noZstd   bool // the surviving broker cannot load the zstd library

	records       recordLoss
	transactions  transactionLoss
	reusesOffsets bool // the manual says to move consumers with their own offsets back to the log end offset
}

// recordLoss says which acknowledged records a way may lose.
type recordLoss int

const (
	noRecords       recordLoss = iota
	lastRecords                // those after the safe point, which end their partitions
	consumedRecords            // the same, and the test makes sure that the consumer has read some
)

// transactionLoss says what may happen to the transactions after the safe point.
type transactionLoss int

const (
	noTransactions     transactionLoss = iota
	wholeTransactions                  // the last ones are lost, each with all its records and its offset
	namedTransactions                  // also, one that was under way may lack records if the command names its transactional id
	brokenTransactions                 // also, one that was under way may lack any of its records, or its offset
)

var ways = []way{
	{name: "plain", take: (*run).restartBroker},
	{name: "recover", take: (*run).recoverSurvivor, machines: 3, records: consumedRecords, transactions: brokenTransactions},
	{name: "restore-topic", take: (*run).restoreTopics, machines: 1, backup: true, records: consumedRecords, transactions: wholeTransactions},
	{name: "restore-site", take: (*run).restoreSite, machines: 1, backup: true, records: consumedRecords, transactions: wholeTransactions},
	{name: "new-cluster-of-one", take: (*run).beginNewCluster, machines: 1, records: lastRecords},
	{name: "new-cluster-of-three", take: (*run).beginNewCluster, machines: 3, records: consumedRecords, transactions: namedTransactions},
	{name: "leave", take: (*run).leave, machines: 3},
	{name: "force-of-one", take: (*run).forceLeave, machines: 1, records: lastRecords, reusesOffsets: true},
	{name: "force-of-three", take: (*run).forceLeave, machines: 3, records: consumedRecords, transactions: namedTransactions, reusesOffsets: true},
	{name: "recover-and-leave", take: (*run).recoverAndLeave, machines: 3, records: consumedRecords, transactions: brokenTransactions, reusesOffsets: true},

	// In these ways a node writes batches of its own.
	{name: "no-zstd-recover", take: (*run).recoverSurvivor, machines: 3, noZstd: true, records: consumedRecords, transactions: brokenTransactions},
	{name: "no-zstd-restore-site", take: (*run).restoreSite, machines: 1, backup: true, noZstd: true, records: consumedRecords, transactions: wholeTransactions},
	{name: "no-zstd-new-cluster", take: (*run).beginNewCluster, machines: 3, noZstd: true, records: consumedRecords, transactions: namedTransactions},
}

func TestWaysOut(t *testing.T) {
	programs := install(t)
	for _, w := range ways {
		t.Run(w.name, func(t *testing.T) {
			r := newRun(t, w, programs)
			r.startApplications()
			r.step("the applications run")
			w.take(r)
			r.step("clients are served again")
			r.checkLogEnds("after the way out")
			r.continueApplications()
			r.step("the applications have continued")
			r.checkEvents()
			r.checkInvoices()
			r.checkLogEnds("at the end")
		})
	}
}
