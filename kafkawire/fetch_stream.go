package kafkawire

// PatchFetchHead checks whether the body of a Fetch response (versions 4 to 12) can be
// passed on before it has arrived completely. size is the body's length, and head its first
// bytes. The response must have one partition, and no errors, session or aborted
// transactions. After head only records may follow, and the leader must not have set the
// first batch's timestamps. Then PatchFetchHead removes the preferred read replica and raises
// the log start offset and sets the batches' leader epoch in place, and returns what patches the rest. Otherwise it changes nothing and returns nil, and the
// caller needs the whole response for WalkFetchResponse.
//
// From version 12 on, three sections of tagged fields follow the records. The lengths show
// that each has one byte, and so is empty.
func PatchFetchHead(version int16, size int, head []byte, logStart int64, epoch int32) *BatchEpochs {
	if version < fetchMin || version > fetchMax || size < len(head) {
		return nil
	}
	w := newFetchWalk(version, head)
	if resp := w.responseHead(); resp.ErrorCode != 0 || resp.SessionID != 0 {
		return nil
	}
	const one = 1
	if w.array(w.flexible, one) != 1 {
		return nil
	}
	w.string(w.flexible)
	if w.array(w.flexible, one) != 1 {
		return nil
	}
	p := FetchResponsePartition{head: w.partitionHead()}
	if w.err != nil || p.ErrorCode() != 0 || w.arrayLen(w.flexible, one) > 0 {
		return nil
	}
	if version >= 11 {
		p.preferred = w.span(4)
	}
	records, tags := w.length(w.flexible), 0
	if w.flexible {
		tags = 3
	}
	if w.err != nil || records < 0 || w.pos+records+tags != size || len(head)-w.pos <= offMagic || stampedByLeader(head[w.pos:]) {
		return nil
	}
	p.SetPreferredReadReplica(-1)
	p.RaiseLogStart(logStart)
	epochs := fillEpochs(head[w.pos:min(len(head), w.pos+records)], epoch)
	return &epochs
}
