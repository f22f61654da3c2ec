package doctor

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"lockstep/internal/broker"
)

func TestProfileCheck(t *testing.T) {
	for _, c := range []struct {
		profile *broker.Profile
		err     error
		want    string
	}{
		{&broker.Profile{}, nil, "ok "},
		{&broker.Profile{AppendMode: broker.Serial, Reason: "no sequences", Effect: "slower"}, nil, "warning slower "},
		{&broker.Profile{Reason: "it refuses topics"}, nil, "unknown "},
		{&broker.Profile{Limitations: []broker.Limitation{{What: "no ids", Effect: "unnoticed"}}}, nil, "ok warning unnoticed "},
		{&broker.Profile{Transactions: broker.TransactionSupport{Examined: true, Able: true}}, nil, "ok "},
		{&broker.Profile{Transactions: broker.TransactionSupport{Examined: true, Reason: "a right"}}, nil,
			"ok warning the cluster takes transactions only if the brokers of all nodes can hold them "},
		{nil, errors.New("down"), "unknown "},
	} {
		check := profileCheck(func(context.Context) (*broker.Profile, error) { return c.profile, c.err })
		got := ""
		for _, f := range check.Run(t.Context()) {
			got += fmt.Sprint(f.Severity, " ")
			if f.Why != "" {
				got += f.Why + " "
			}
		}
		if got != c.want {
			t.Errorf("%+v, %v: %q, want %q", c.profile, c.err, got, c.want)
		}
	}
}
