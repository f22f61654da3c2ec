package raftnode

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"lockstep/fsm"
)

// fixedBroker always gives the same result. Like a node's real check, it removes partitions from the states.
type fixedBroker struct {
	LocalBroker
	ahead string
	err   error
}

func (b fixedBroker) Ahead(_ context.Context, groups []*fsm.Group, _ bool) (string, error) {
	for _, g := range groups {
		clear(g.Partitions)
	}
	return b.ahead, b.err
}

func TestRecoverAsksTheBroker(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.start(1)
		c.waitReady()
		c.stop(1)
		recoverBeside := func(b fixedBroker) (*identity, error) {
			cfg := c.config(1)
			cfg.Broker = b
			_, refusal := c.newNode(cfg).Recover(withoutGaps)
			id, err := loadIdentity(c.dataDir(1), "test", 1, 2)
			if err != nil {
				t.Fatal(err)
			}
			return id, refusal
		}

		ahead := fixedBroker{ahead: "it has more records"}
		if id, err := recoverBeside(ahead); !errors.Is(err, errStaleDataDir) || id.Recovery != 0 || id.Recovering {
			t.Fatalf("beside a broker that is ahead: %v, and the identity is %+v", err, id)
		}
		id, err := recoverBeside(fixedBroker{err: errors.New("the broker is down")})
		if err != nil || id.Recovery != 1 {
			t.Fatalf("beside a broker that is down: %v, and the identity is %+v", err, id)
		}

		id.Recovering = true
		if err := id.save(c.dataDir(1)); err != nil {
			t.Fatal(err)
		}
		if id, err := recoverBeside(ahead); err != nil || id.Recovering {
			t.Fatalf("after an interrupted recovery: %v, and the identity is %+v", err, id)
		}
	})
}

func TestRecoveryEntryMustFitTheLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		logs := make([]survivingLog, 2)
		for id := range logs {
			logs[id].State = fsm.NewGroup(uint32(id))
		}
		logs[1].State.Topics[1] = &fsm.Open{Topic: 1, Name: "t", Total: 1, Config: map[string]string{"large": strings.Repeat("x", maxRecoveryEntry)}}

		if _, err := c.newNode(c.config(1)).planRecovery(logs, 1, withoutGaps); err == nil || !strings.Contains(err.Error(), "differ too much") {
			t.Errorf("the result is %v", err)
		}
	})
}
