package admin

import (
	"context"
	"fmt"
	"net/url"
	"strconv"
)

// strictChecks returns the extra checks of /readyz?strict=true: whether a rolling restart may go on to the next node.
func (s *Server) strictChecks(q url.Values) (checks, error) {
	if !q.Has("strict") {
		return nil, nil
	}
	if text := q.Get("strict"); text != "" {
		strict, err := strconv.ParseBool(text)
		if err != nil {
			return nil, fmt.Errorf("?strict=%q is neither true nor false", text)
		}
		if !strict {
			return nil, nil
		}
	}
	short := s.cluster.NotReadyReasons()
	all := checks{{"voter", short.Votes}, {"peers", short.Peers}, {"replicas", short.Replicas}, {"lag", short.Lag}}

	// One cause, such as a bad certificate in a shared Secret, fails the restart check on all nodes while they serve well. A probe
	// that also takes nodes out of a load balancer must leave it out.
	switch exclude := q.Get("exclude"); exclude {
	case "":
		return append(all, checks{{"restart", short.Restart}}...), nil
	case "restart":
		return all, nil
	default:
		return nil, fmt.Errorf("?exclude=%q is not restart, the only check that can be left out", exclude)
	}
}

// Ready returns the checks of /readyz. If one fails, the error has their text.
func (c *Client) Ready(ctx context.Context, addr string, strict bool) ([]byte, error) {
	var q url.Values
	if strict {
		q = url.Values{"strict": {"true"}}
	}
	return c.getRaw(ctx, addr, "/readyz", q)
}
