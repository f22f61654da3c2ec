package fsm

import "slices"

// A partition gets a hash point every HashPointBytes of batches. At MaxHashPoints, every second one is dropped
// and the distance doubles.
const (
	HashPointBytes = 1 << 20
	MaxHashPoints  = 128
)

// maxDoublings keeps the distance of hash points within 63 bits.
const maxDoublings = 40

// hashPointSpacing says when the next hash point is due. It depends only on the log's bytes, so all nodes agree.
type hashPointSpacing struct {
	doublings  byte  // hash points are HashPointBytes << doublings apart
	bytesSince int64 // bytes of batches since the last hash point
}

func (p *Partition) countBytes(length int) {
	p.spacing.bytesSince += int64(length)
	if p.spacing.bytesSince >= HashPointBytes<<p.spacing.doublings {
		p.addHashPoint()
	}
}

// addHashPoint adds a hash point at the log end, which must have none yet.
func (p *Partition) addHashPoint() {
	p.spacing.bytesSince = 0
	if len(p.HashPoints) >= MaxHashPoints {
		kept := p.HashPoints[:0]
		for i, c := range p.HashPoints {
			if i%2 == 1 { // the newest stays
				kept = append(kept, c)
			}
		}
		p.HashPoints = kept
		p.spacing.doublings = min(p.spacing.doublings+1, maxDoublings)
	}
	p.HashPoints = append(p.HashPoints, p.End().Point())
}

// dropHashPointsBelow drops the hash points below the log start, except the last one at or
// below it. If few are left, the distance halves: otherwise a partition that keeps only the
// end of a long log would have no hash points in that end.
func (p *Partition) dropHashPointsBelow(start int64) {
	n := 0
	for n+1 < len(p.HashPoints) && p.HashPoints[n+1].Offset <= start {
		n++
	}
	p.HashPoints = slices.Delete(p.HashPoints, 0, n)
	if len(p.HashPoints) <= MaxHashPoints/4 && p.spacing.doublings > 0 {
		p.spacing.doublings--
	}
}
