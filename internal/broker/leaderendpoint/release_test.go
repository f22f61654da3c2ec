package leaderendpoint

import (
	"errors"
	"testing"
	"testing/synctest"

	"lockstep/internal/broker"
)

// steadyHealth is a broker that stays up, or down.
type steadyHealth bool

func (h steadyHealth) State() broker.HealthState { return broker.HealthState{Up: bool(h)} }
func (steadyHealth) Changed() <-chan struct{}    { return nil }

func TestNobodyWaitsForABrokerThatIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := New(Config{Health: steadyHealth(false)})
		if _, err := e.IsFollowed(t.Context()); !errors.Is(err, errBrokerDown) {
			t.Errorf("IsFollowed returns %v", err)
		}
		if err := e.Leave(t.Context()); !errors.Is(err, errBrokerDown) {
			t.Errorf("Leave returns %v", err)
		}
	})
}

func TestLeaveWaitsForAnAttemptThatIsUnderWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := New(Config{Health: steadyHealth(true)})
		e.state.Set(broker.Following{Reason: "the last attempt has failed", Failed: true})
		left := make(chan error, 1)
		go func() { left <- e.Leave(t.Context()) }()
		synctest.Wait()
		if len(left) > 0 {
			t.Fatal("Leave has returned although the endpoint may register again")
		}
		e.state.Set(Disabled)
		if err := <-left; err != nil {
			t.Error(err)
		}
	})
}
