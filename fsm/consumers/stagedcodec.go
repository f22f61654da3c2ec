package consumers

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"

	"lockstep/fsm/codec"
	"lockstep/fsm/partlog"
)

// What a transaction has staged, in a state:
//
//	count of consumer groups, sorted; each: name, count of offsets, sorted; each:
//	  partition, offset and metadata, order, and leader epoch as in offsetscodec.go

// AppendTo encodes what a transaction has staged.
func (s Staging) AppendTo(b []byte, env Env) []byte {
	b = codec.AppendNumbers(b, int64(len(s)))
	for _, group := range slices.Sorted(maps.Keys(s)) {
		offsets := s[group]
		b = codec.AppendNumbers(codec.AppendString(b, group), int64(len(offsets)))
		for _, tp := range slices.SortedFunc(maps.Keys(offsets), partlog.TP.Compare) {
			o := offsets[tp]
			b = env.appendEpoch(binary.AppendUvarint(appendCommitted(b, tp, o.Offset, o.Metadata), o.order), o.LeaderEpoch)
		}
	}
	return b
}

// ReadStaging reads what Staging.AppendTo wrote. The offsets take effect only after Restage.
func (s *State) ReadStaging(r *codec.Reader, env Env) (t Staging) {
	lastGroup := ""
	for i := range r.Each("consumer groups of a transaction", 2) {
		group := r.String("consumer group")
		if i > 0 && group <= lastGroup || len(group) > MaxGroupID {
			r.Fail("the consumer groups of a transaction are not sorted, or a name is too long")
		}
		lastGroup = group
		t.Add(group)
		var last partlog.TP
		for j := range r.Each("staged offsets", minCommittedSize+1) {
			o := &stagedOffset{group: group, owner: t}
			o.TP, o.Offset, o.Metadata = readCommitted(r)
			o.order = r.Number("order of a staged offset", s.LastStaged)
			o.LeaderEpoch = env.readEpoch(r)
			if env.checkOffset(&o.OffsetToCommit) != 0 || j > 0 && last.Compare(o.TP) >= 0 {
				r.Fail("the staged offset of %s cannot be committed, or is out of order", o.TP)
			}
			last = o.TP
			t[group][o.TP] = o
		}
	}
	return t
}

// Restage stages all that ReadStaging returned, in the order in which it was staged.
func (s *State) Restage(r *codec.Reader, transactions []Staging) {
	var all []*stagedOffset
	for _, t := range transactions {
		for _, offsets := range t {
			all = slices.AppendSeq(all, maps.Values(offsets))
		}
	}
	slices.SortFunc(all, func(a, b *stagedOffset) int { return cmp.Compare(a.order, b.order) })
	for i, o := range all {
		if i > 0 && o.order == all[i-1].order {
			r.Fail("two offsets were staged at once")
		}
		s.stage(o)
	}
}
