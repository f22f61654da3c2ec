package transport

import (
	"cmp"
	"sync"
)

const (
	// maxHandlers is how many calls of one connection this node handles at once.
	maxHandlers = 8192
	// defaultHandlers is that number for a peer whose Hello states none.
	defaultHandlers = 256
	// methodsAtOnce is how many methods can have all their slots in use before the peer refuses a call.
	methodsAtOnce = 4
)

// callSlots gives each method a share of the peer's handlers. A client's request with thousands of items makes a call for each.
// These calls wait for their turn here, so the peer refuses neither them nor the calls of other methods, such as announcements.
type callSlots struct {
	each int

	mu       sync.Mutex
	byMethod map[uint8]chan struct{}
}

func newCallSlots(peer Hello) *callSlots {
	handlers := cmp.Or(peer.Handlers, defaultHandlers)
	return &callSlots{each: max(handlers/methodsAtOnce, 1), byMethod: make(map[uint8]chan struct{})}
}

// of returns a channel that holds one value for each running call of a method.
func (s *callSlots) of(method uint8) chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byMethod[method] == nil {
		s.byMethod[method] = make(chan struct{}, s.each)
	}
	return s.byMethod[method]
}
