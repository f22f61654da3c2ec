package adopt

import (
	"fmt"

	"lockstep/fsm"
)

// checkDeadLettersWritten keeps a cluster from leaving while dead letters are due. No broker can be told of them.
func (a *Adopter) checkDeadLettersWritten() (err error) {
	for _, g := range a.node.Groups() {
		g.Read(func(s *fsm.Group) {
			for k, q := range s.SharePartitions.All() {
				if len(q.DeadLetters) > 0 && err == nil {
					err = fmt.Errorf("share group %.100q has unwritten dead letters: stop its members and try again; if they are stuck, lockstep status says why", k.Group)
				}
			}
		})
	}
	return err
}
