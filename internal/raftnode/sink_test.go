package raftnode

import "lockstep/fsm"

// sinkFunc is a Sink whose broker has everything at once. It gets each batch's own result.
type sinkFunc func(*Batch, fsm.Result, error)

func (f sinkFunc) Failed(b *Batch, err error) { f(b, fsm.Result{}, err) }

func (f sinkFunc) Committed(batches []*Batch, r *fsm.Result, stored func()) {
	stored()
	for _, b := range batches {
		own := *r
		own.Verdict, own.Code, own.BaseOffset, own.Count = b.Result.Verdict, b.Result.Code, b.Result.BaseOffset, b.Batch.Count()
		f(b, own, nil)
	}
}
