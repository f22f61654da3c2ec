// Package slips is the simulator of an operator's mistakes. Its test runs whole nodes before embedded brokers, in one process
// and in simulated time. It looks at them as a user does: through Kafka requests, the admin port and the files of saved records.
//
// A seed decides the cluster and the slips (plan_test.go). Two oracles judge the nodes: tolerance_test.go and lastcopy_test.go.
// TestSickMachines gives the same machines slow disks, stalls, freezes and failing lookups, and judges progress (sick_test.go).
// TestFirstRequests sends the first requests of applications to clusters that are starting (start_test.go).
// The order of goroutines is not part of the seed, so a failed seed may need several runs to fail again.
package slips
