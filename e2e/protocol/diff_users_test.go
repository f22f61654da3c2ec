//go:build e2e

package protocol

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

func init() {
	scripts[int16(kmsg.DescribeUserSCRAMCredentials)] = describeUsersScript
	scripts[int16(kmsg.AlterUserSCRAMCredentials)] = alterUsersScript
	authScripts[int16(kmsg.DescribeUserSCRAMCredentials)] = func(s *authScript) { s.add("nobody", describeUsers("nobody")) }
	authScripts[int16(kmsg.AlterUserSCRAMCredentials)] = func(s *authScript) {
		s.add("a password", harness.SetUser(harness.AUser, harness.SCRAMSHA256, 4096))
		s.add("too few iterations", harness.SetUser(harness.AUser, harness.SCRAMSHA256, 1))
		s.add("delete nobody", deleteUser("nobody", harness.SCRAMSHA256))
	}
}

func deleteUser(name string, mechanism int8) *kmsg.AlterUserSCRAMCredentialsRequest {
	return &kmsg.AlterUserSCRAMCredentialsRequest{Deletions: []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: name, Mechanism: mechanism}}}
}

func describeUsers(names ...string) *kmsg.DescribeUserSCRAMCredentialsRequest {
	req := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
	for _, name := range names {
		req.Users = append(req.Users, kmsg.DescribeUserSCRAMCredentialsRequestUser{Name: name})
	}
	return req
}

func describeUsersScript(r *recorder) {
	r.add("none yet", describeUsers())
	r.prepare(0, func(*harness.Side) kmsg.Request { return harness.SetUser("carol", harness.SCRAMSHA512, 5000) })
	r.add("all", describeUsers()).eventually = true
	r.add("one that is there and one that is not", describeUsers("carol", "nobody"))
	r.add("one twice", describeUsers("carol", "carol"))
}

func alterUsersScript(r *recorder) {
	r.add("a new user", harness.SetUser("alice", harness.SCRAMSHA256, 4096))
	r.add("another password", harness.SetUser("alice", harness.SCRAMSHA256, 16384))
	r.add("another mechanism", harness.SetUser("alice", harness.SCRAMSHA512, 4096))
	r.add("too few iterations", harness.SetUser("alice", harness.SCRAMSHA256, 4095))
	r.add("too many iterations", harness.SetUser("alice", harness.SCRAMSHA256, 16385))
	r.add("an unknown mechanism", harness.SetUser("alice", 0, 4096))
	r.add("no name", harness.SetUser("", harness.SCRAMSHA256, 4096))
	twice := harness.SetUser("alice", harness.SCRAMSHA256, 4096)
	twice.Deletions = deleteUser("alice", harness.SCRAMSHA512).Deletions
	r.add("a user twice", twice)
	r.add("delete", deleteUser("alice", harness.SCRAMSHA256))
	r.add("delete again", deleteUser("alice", harness.SCRAMSHA256))
	r.add("delete nobody", deleteUser("nobody", harness.SCRAMSHA256))
	r.add("delete no name", deleteUser("", harness.SCRAMSHA256))
	r.add("none", kmsg.NewPtrAlterUserSCRAMCredentialsRequest())
}
