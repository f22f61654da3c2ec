package nextsteps

import (
	"slices"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/status"
	"lockstep/internal/sys/finding"
)

var ofAccess = []scenario{
	{kind: finding.AuthorizerMissing, only: onBroker, fault: func(s *site) {
		setAuthorizers(1, 2, subject)(s)
		s.await(1, "a required authorizer", func(st status.Cluster) bool { return st.Authorizer == fsm.AuthorizerRequired })
		setAuthorizers(1, 2)(s)
	}, steps: []step{
		by("set authorizer.class.name on that broker as on the others, and restart it", setAuthorizers(1, 2, subject))}},

	{kind: finding.AuthorizerChanging, only: onBroker, fault: func(s *site) {
		setAuthorizers()(s)
		s.Settle()
		_, err := s.Members[1].Cluster.ChangeAuthorizer(s.Ctx(), fsm.AuthorizerAdding)
		s.must(err)
	}, steps: []step{
		by("set authorizer.class.name on every broker, one at a time", setAuthorizers(1, 2, subject))}},

	{kind: finding.AuthorizersDiffer, only: onBroker, fault: setSuperUsers(1, 2), steps: []step{
		by("give every broker the same super.users, and restart them one at a time", setSuperUsers(1, 2, subject))}},
}

// setAuthorizers restarts the brokers, and only those of some nodes with an authorizer.
func setAuthorizers(with ...int32) func(*site) {
	return func(s *site) {
		for id := range s.Members {
			s.setBroker(id, announce.BrokerReport{Up: true, Authorizer: new(slices.Contains(with, id))})
		}
	}
}

func setSuperUsers(with ...int32) func(*site) {
	return func(s *site) {
		for id := range s.Members {
			settings := map[string]bool{"super.users": slices.Contains(with, id)}
			s.setBroker(id, announce.BrokerReport{Up: true, Authorizer: new(true), AuthorizerSettings: settings})
		}
	}
}
