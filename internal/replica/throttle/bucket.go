package throttle

import "time"

// Bucket is a token bucket that may go into debt, so that it can pass work of any size. The zero value is full. Its owner
// serialises the calls.
type Bucket struct {
	tokens   float64
	refilled time.Time
}

// Take subtracts n tokens, and returns how long the bucket stays in debt. The bucket gains rate tokens a second, and holds what it
// gains in burst.
func (b *Bucket) Take(n, rate int64, burst time.Duration) time.Duration {
	now := time.Now()
	perSecond := float64(rate)
	b.tokens = min(b.tokens+perSecond*now.Sub(b.refilled).Seconds(), perSecond*burst.Seconds()) - float64(n)
	b.refilled = now
	return time.Duration(max(-b.tokens, 0) / perSecond * float64(time.Second))
}
