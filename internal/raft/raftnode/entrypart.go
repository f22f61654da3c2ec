package raftnode

// partReader is a log store that can read a part of an entry's Data, unchecked.
type partReader interface {
	ReadPart(index uint64, at int, into []byte) bool
}

// ReadPart implements partReader. It prefers the log cache, because the newest entries were written bypassing the page cache.
func (s *stores) ReadPart(index uint64, at int, into []byte) bool {
	if l := s.logs.Cached(index); l != nil {
		return at <= len(l.Data) && copy(into, l.Data[at:]) == len(into)
	}
	return s.parts.ReadPart(index, at, into)
}

// EntryPart implements apply.Log.
func (m *machine) EntryPart(index uint64, at int, into []byte) bool {
	return m.disk.Load().parts.ReadPart(index, at, into)
}

// First implements apply.Log.
func (m *machine) First() uint64 {
	first, _ := m.disk.Load().sizes.Span()
	return first
}
