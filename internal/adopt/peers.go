package adopt

import "lockstep/internal/sys/watch"

// askEach asks all nodes at the same time. Each node is in responses or in errs.
func askEach[A any](nodes []int32, ask func(id int32) (A, error)) (responses map[int32]A, errs map[int32]error) {
	type outcome struct {
		response A
		err      error
	}
	outcomes := watch.Gather(nodes, func(id int32) (o outcome) {
		o.response, o.err = ask(id)
		return o
	})
	responses, errs = make(map[int32]A), make(map[int32]error)
	for id, o := range outcomes {
		if o.err != nil {
			errs[id] = o.err
		} else {
			responses[id] = o.response
		}
	}
	return responses, errs
}
