package clustertest

import "lockstep/internal/kafkaconfig/synonyms"

// promptCleanup returns broker settings with which transactions and their ids expire on time.
func promptCleanup() map[string]string {
	return map[string]string{synonyms.TransactionAbortInterval: "1", synonyms.TransactionRemoveInterval: "1"}
}
