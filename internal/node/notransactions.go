package node

import (
	"math"

	"lockstep/proxy"
)

// noTransactions serves a node whose View never offers transactions.
type noTransactions struct{ proxy.Transactions }

func (noTransactions) CatalogIndex() uint64 { return 0 }
func (noTransactions) HasID(string) bool    { return false }

func (noTransactions) StableOffset(proxy.TopicPartition) (stable, end int64, known bool) {
	return math.MaxInt64, math.MaxInt64, true
}
