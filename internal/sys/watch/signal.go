package watch

// Signal wakes the reader of a channel of capacity 1. It never blocks: if the reader has not taken the
// last signal yet, that one is enough.
func Signal(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// Closed reports whether a channel on which nothing is sent has been closed.
func Closed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}
