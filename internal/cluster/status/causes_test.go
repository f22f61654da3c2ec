package status_test

import (
	"testing"

	"lockstep/internal/cluster/safety"
	"lockstep/internal/cluster/status"
)

func TestCauseCountsThePartitionsWithoutACompleteReplica(t *testing.T) {
	for _, c := range []struct {
		lost, listed, underReplicated int
		want                          string
	}{
		{1, 4, 4, "all of t/0 =>"},
		{64, 64, 64, "all of 64 partitions, such as t/0 =>"},
		{64, 100, 500, "all of 64 partitions, such as t/0 =>"},
		{100, 100, 500, "all of 100 or more partitions, such as t/0 =>"},
	} {
		s := status.Cluster{Safety: safety.Report{AnyMajority: true, Current: true, Total: 500, UnderReplicated: c.underReplicated}}
		for i := range c.listed {
			p := safety.UnderReplicated{Topic: "t", Partition: int32(i)}
			if i >= c.lost {
				p.Complete = []int32{1}
			}
			s.Safety.Partitions = append(s.Safety.Partitions, p)
		}

		s.AddCauses()
		summarizes(t, s, c.want)
	}
}
