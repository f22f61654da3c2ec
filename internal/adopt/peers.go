package adopt

import "lockstep/internal/sys/watch"

// askEach asks all nodes at the same time. Each node is in answers or in errs.
func askEach[A any](nodes []int32, ask func(id int32) (A, error)) (answers map[int32]A, errs map[int32]error) {
	type outcome struct {
		answer A
		err    error
	}
	outcomes := watch.Gather(nodes, func(id int32) (o outcome) {
		o.answer, o.err = ask(id)
		return o
	})
	answers, errs = make(map[int32]A), make(map[int32]error)
	for id, o := range outcomes {
		if o.err != nil {
			errs[id] = o.err
		} else {
			answers[id] = o.answer
		}
	}
	return answers, errs
}
