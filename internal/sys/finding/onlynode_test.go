package finding

import (
	"regexp"
	"testing"
)

func TestStepsOfTheOnlyNodeNeedNoOtherNode(t *testing.T) {
	others := regexp.MustCompile(`all nodes|the nodes|another node|other (nodes|replicas)|the others`)
	for _, kind := range []Kind{LimitReached, LimitNear, BackupNode, LogGrowing, ProducersSlowed, Lagging, BadReplica, DataDirDeleted} {
		if next := New(kind, "what").OfOnlyNode().Next; others.MatchString(next) {
			t.Errorf("%s: %s", kind, next)
		}
		if next := New(kind, "what").WithNext("its own").OfOnlyNode().Next; next != "its own" {
			t.Errorf("%s has lost its own step: %s", kind, next)
		}
	}
}
