package controller

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/internal/replica/repair"
)

func TestVerificationEndsOnlyWithoutProgress(t *testing.T) {
	const takes = 9 * time.Hour
	for name, c := range map[string]struct {
		readsFor, firstLasts time.Duration
		want                 [2]copyState
		after                time.Duration
	}{
		"a slow node":                   {takes, 2 * takes, [2]copyState{copyVerified, copyVerified}, takes},
		"it stops reading":              {time.Hour, 2 * takes, [2]copyState{copyVerified, copyUnknown}, time.Hour},
		"it loses what it has verified": {takes, time.Hour, [2]copyState{copyWrong, copyVerified}, takes},
	} {
		synctest.Test(t, func(t *testing.T) {
			v := verification{since: time.Now()}
			v.ask = func(_ context.Context, req repair.VerifyRequest) (r repair.VerifyResponse, _ error) {
				<-time.After(10 * time.Second)
				r.Proofs = map[uint64][]repair.PartitionProof{7: {
					{Partition: 0, Ready: req.Waited < c.firstLasts},
					{Partition: 1, Ready: req.Waited >= takes, Pending: req.Waited < takes},
				}}
				if req.Waited < c.readsFor {
					r.Read = 1
				}
				return r, nil
			}

			all := []localPartition{{topic: 7}, {topic: 7, number: 1}}
			copies := v.run(t.Context(), all)
			got, took := [2]copyState{copies[all[0].tp()].is, copies[all[1].tp()].is}, time.Since(v.since)
			if got != c.want || took < c.after || took > c.after+2*readTimeout {
				t.Errorf("%s: %v after %s", name, got, took)
			}
		})
	}
}

func TestExchangeKeepsItsWaitThroughObstacles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w exchangeWait
		first := w.begin()
		<-time.After(time.Hour)
		w.end(errNoResponse)
		if !w.begin().Equal(first) {
			t.Error("an obstacle has voided the verification")
		}

		w.end(nil)
		if !w.begin().Equal(first) {
			t.Error("an obstacle after the verification has voided it")
		}

		<-time.After(2 * time.Minute)
		if w.begin().Equal(first) {
			t.Error("the next exchange relies on the last one's verification")
		}
	})
}

func TestRebuildThatWasBlockedForLongVerifiesAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := rebuilder{log: hclog.NewNullLogger()}
		j := &rebuildJob{since: time.Now()}
		ageAfter := func(attempts int, each time.Duration) time.Duration {
			for range attempts {
				<-time.After(each)
				c.noteAttempt(attempt{err: errNoResponse}, j)
				<-time.After(j.pause)
			}
			return time.Since(j.sinceForDeletion())
		}

		if age := ageAfter(1000, time.Minute); age != 0 {
			t.Errorf("the deletion relies on what was read %s ago", age)
		}
		if age := ageAfter(3, 9*time.Hour); age < 27*time.Hour {
			t.Errorf("long attempts have voided the verification: %s", age)
		}
	})
}
