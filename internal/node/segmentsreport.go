package node

import (
	"context"
	"slices"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/replica/copytime"
)

// segmentsReport says how this node writes new replicas.
func (n *Node) segmentsReport() *announce.SegmentsReport {
	s := n.replicas.segments.Status()
	r := &announce.SegmentsReport{Enabled: s.Enabled, Usable: s.Usable, Reason: s.Reason, Loads: s.Topics}
	if r.Expected() {
		return r
	}

	copies := n.replicas.fetcher.Progress().Work
	limit := int64(n.cfg.Recovery.CopyBytesPerSecond)
	r.ProduceSeconds = copies.Time(false, limit).Seconds() + n.safe.SecondsLeft(false)
	r.SegmentsSeconds = copies.Time(true, limit).Seconds() + n.safe.SecondsLeft(true)
	return r
}

// othersWriteSegments reports whether no other node with a broker is known to copy by Produce.
func (n *Node) othersWriteSegments() bool {
	announced := n.parts.Monitor.LastAnnouncements()
	return !slices.ContainsFunc(n.brokerNodes(), func(id int32) bool {
		a := announced[id]
		return id != n.cfg.Node.ID && a != nil && !a.Segments.Expected()
	})
}

// refillForecast implements exchange.Config.Forecast.
func (n *Node) refillForecast(ctx context.Context) string {
	work, err := copytime.Survey(ctx, copiedBroker{n.broker})
	if err != nil {
		n.log.Debug("cannot estimate the time of a copy", "error", err)
		return ""
	}

	both := work.BothWays(int64(n.cfg.Recovery.CopyBytesPerSecond))
	if !n.cfg.Recovery.WriteSegments {
		return both + "; it uses Produce requests unless this node gets recovery.write_segments"
	}
	return both + "; lockstep status says so if it uses Produce requests"
}
