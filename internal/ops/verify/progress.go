package verify

import "fmt"

// countTotal sums the offsets to compare, for the progress bar. The size in bytes is not known in advance.
func (r *run) countTotal() {
	for _, p := range r.parts {
		r.total += p.run.committed - p.run.start
	}
}

// progressOf returns the function that reports the offset up to which a partition is compared.
func (r *run) progressOf(p *Partition) func(offset int64) {
	name := fmt.Sprintf("%s/%d", p.Topic, p.Partition) // once, and not for each record
	var counted int64

	return func(offset int64) {
		more := min(offset, p.run.committed) - p.run.start - counted
		if more <= 0 {
			return
		}
		counted += more

		r.mu.Lock()
		defer r.mu.Unlock()
		r.passed += more
		r.cfg.Progress(r.passed, r.total, name)
	}
}

// progressWaiting reports which replicas are behind.
func (r *run) progressWaiting() {
	late := 0
	one := ""
	for _, p := range r.parts {
		for node, why := range p.run.lateWhy {
			late++
			one = fmt.Sprintf("node %d, %s/%d: %s", node, p.Topic, p.Partition, why)
		}
	}
	r.cfg.Progress(0, 0, fmt.Sprintf("waiting for %d replicas that are behind; %s", late, one))
}
