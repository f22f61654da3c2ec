package verify

import "fmt"

// countTotal adds up the offsets to compare. The number of bytes is not known before they
// are read.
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
