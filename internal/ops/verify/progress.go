package verify

import "fmt"

// countTotal sums the offsets to compare, for the progress bar. The size in bytes is not known in advance.
func (r *run) countTotal() {
	for _, p := range r.parts {
		r.total += p.run.committed
	}
}

// progressWaiting reports which replicas are behind.
func (r *run) progressWaiting() {
	late, one := 0, ""
	for _, p := range r.parts {
		for node, why := range p.run.lateWhy {
			late++
			one = fmt.Sprintf("node %d, %s/%d: %s", node, p.Topic, p.Partition, why)
		}
	}
	r.cfg.Progress(0, 0, fmt.Sprintf("waiting for %d replicas that are behind; %s", late, one))
}
