package verify

import (
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"lockstep/internal/admin"
	"lockstep/internal/sys/watch"
)

// readAhead has the logs of one partition that their nodes have sent together with those of other partitions, by node.
type readAhead map[int32]*admin.Digest

// forEach calls work for several partitions at a time, and returns the first error. Before that, it sends each node the queries of
// many partitions in one request. work must ask for itself about a log that it is not given, and so learns what is wrong with it.
func (r *run) forEach(ctx context.Context, parts []*Partition, query func(*Partition) admin.DigestQuery, work func(*Partition, readAhead) error) error {
	var workers errgroup.Group
	workers.SetLimit(partitionsAtOnce)
	for some := range slices.Chunk(parts, admin.MaxDigestQueries) {
		byNode := watch.Gather(r.nodes, func(n target) map[*Partition]*admin.Digest { return r.readSmallLogs(ctx, n, some, query) })
		for _, p := range some {
			ahead := make(readAhead)
			for n, logs := range byNode {
				ahead[n.id] = logs[p]
			}
			workers.Go(func() error { return work(p, ahead) })
		}
	}
	return workers.Wait()
}

func (r *run) readSmallLogs(ctx context.Context, n target, parts []*Partition, query func(*Partition) admin.DigestQuery) map[*Partition]*admin.Digest {
	var held []*Partition
	var queries []admin.DigestQuery
	for _, p := range parts {
		if r.holds(n.id, p.run.group) {
			held = append(held, p)
			queries = append(queries, query(p))
		}
	}
	digests, _ := r.client.SmallDigests(ctx, n.addr, queries) // after an error, each log is asked for by itself

	logs := make(map[*Partition]*admin.Digest, len(digests))
	for i, d := range digests {
		logs[held[i]] = d
	}
	return logs
}

// logEnds returns where a node's log of a partition starts and ends.
func (r *run) logEnds(ctx context.Context, n target, p *Partition, ahead readAhead) (admin.LogDigest, error) {
	if d := ahead[n.id]; d != nil {
		return d.LogDigest, nil
	}
	return r.client.LogEnds(ctx, n.addr, p.Topic, p.Partition)
}

func endsQuery(p *Partition) admin.DigestQuery {
	return admin.DigestQuery{Topic: p.Topic, Partition: p.Partition}
}

// openLog returns a node's log of a partition from its start. A log that was read ahead serves only once.
func (r *run) openLog(ctx context.Context, n target, p *Partition, ahead readAhead) (*admin.Digest, error) {
	if d := ahead[n.id]; d != nil {
		delete(ahead, n.id)
		return d, nil
	}
	q := logQuery(p)
	return r.client.DigestBelow(ctx, n.addr, q.Topic, q.Partition, q.To, q.Records)
}

func logQuery(p *Partition) admin.DigestQuery {
	return admin.DigestQuery{Topic: p.Topic, Partition: p.Partition, To: p.run.lastMark(), Records: p.run.byRecords()}
}
