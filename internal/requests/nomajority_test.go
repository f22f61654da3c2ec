package requests_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"lockstep/internal/testkit/clustertest"
)

func TestMissingCatalogLeaderIsNamedOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.NewLinked(t, nil)
		r.Witness = 3
		r.RunWitnessed()

		r.Cut(1, 2)
		r.Cut(1, 3)
		alone := r.Members[1]
		r.Until("no leader", func() bool { return alone.Node.Catalog().Leader.Get() == 0 })

		err := alone.Cluster.CatalogCurrent(r.Ctx())
		if err == nil || strings.Count(err.Error(), "has no leader") != 1 {
			t.Errorf("without a majority: %v", err)
		}
	})
}
