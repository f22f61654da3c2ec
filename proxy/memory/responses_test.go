package memory

import "testing"

const testCapacity, plenty = 128 << 20, 50 << 20

// behindClaim is the claim of a consumer whose last response was large.
func behindClaim(r *Responses) *Claim {
	c := new(Claim)
	r.Responded(c, nil, MinFetch)
	return c
}

func TestPollsTakeNothingFromConsumersThatAreBehind(t *testing.T) {
	r := NewResponses(testCapacity)
	for i := range 600 {
		r.Claim(new(Claim), i, plenty)
	}
	if got := r.Claim(behindClaim(r), "fetch", plenty); got != MaxFetch {
		t.Errorf("it may bring %d bytes", got)
	}
}

func TestClaimsOfConsumersThatWakeAtOnceFit(t *testing.T) {
	r, sum := NewResponses(testCapacity), int64(0)
	for i := range 250 {
		sum += r.Claim(new(Claim), i, plenty) + r.Claim(behindClaim(r), i, plenty)
	}
	if sum > testCapacity {
		t.Errorf("they may bring %d bytes", sum)
	}
}

func TestClaimsBecomeEqualAndComeBack(t *testing.T) {
	r, claims := NewResponses(testCapacity), make([]Claim, 40)
	for range 100 {
		for i := range claims {
			r.Responded(&claims[i], i, MinFetch)
			r.Claim(&claims[i], i, plenty)
		}
	}
	for i := range claims {
		if got := claims[i].bytes; got < 1<<20 || got > 5<<18 {
			t.Errorf("consumer %d of 40 may bring %d bytes", i, got)
		}
		r.Claim(&claims[i], "pipelined", plenty)
		r.Responded(&claims[i], i, 0)
		if claims[i].bytes == 0 {
			t.Error("an earlier answer ends a later request's claim")
		}
	}
	for i := range claims {
		r.Drop(&claims[i])
	}
	if fresh := NewResponses(testCapacity); r.polling != fresh.polling || r.behind != fresh.behind {
		t.Errorf("%d and %d bytes are free in the end", r.polling.free, r.behind.free)
	}
}
