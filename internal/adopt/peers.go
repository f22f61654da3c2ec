package adopt

import (
	"context"
	"encoding/json"
	"fmt"

	"lockstep/internal/raftnode"
	"lockstep/internal/watch"
	"lockstep/transport"
)

// answerJSON turns a function into a handler of peer calls, with JSON in both directions.
func answerJSON[Q, A any](f func(context.Context, Q) (A, error)) transport.Handler {
	return func(ctx context.Context, _ transport.Hello, payload []byte) ([]byte, error) {
		var q Q
		if err := json.Unmarshal(payload, &q); err != nil {
			return nil, fmt.Errorf("read a request about the broker's topics: %w", err)
		}
		out, err := f(ctx, q)
		if err != nil {
			return nil, err
		}
		return json.Marshal(out)
	}
}

// callJSON makes a peer call with JSON in both directions.
func callJSON[A any](ctx context.Context, n *raftnode.Node, id int32, method uint8, q any) (answer A, err error) {
	payload, err := json.Marshal(q)
	if err != nil {
		return answer, err
	}
	raw, err := n.Call(ctx, id, method, payload)
	if err == nil {
		err = json.Unmarshal(raw, &answer)
	}
	return answer, err
}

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
