//go:build e2e

package e2e

import (
	"bytes"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func init() {
	scripts[int16(kmsg.DescribeUserSCRAMCredentials)] = describeUsersScript
	scripts[int16(kmsg.AlterUserSCRAMCredentials)] = alterUsersScript
	authScripts[int16(kmsg.DescribeUserSCRAMCredentials)] = func(s *authScript) { s.add("nobody", describeUsers("nobody")) }
	authScripts[int16(kmsg.AlterUserSCRAMCredentials)] = func(s *authScript) {
		s.add("a password", setUser(aUser, scramSHA256, 4096))
		s.add("too few iterations", setUser(aUser, scramSHA256, 1))
		s.add("delete nobody", deleteUser("nobody", scramSHA256))
	}
}

const scramSHA256, scramSHA512 = 1, 2

// sealingKey is what scram.key_file holds in tests.
const sealingKey = "6f1d3c5b7a99e8d7c6b5a4938271605f4e3d2c1b0a19283746556473829100ab"

// keyFileSetting writes sealingKey into a file, and returns the setting that names it.
func keyFileSetting(t *testing.T) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "scram.key")
	writeSecret(t, file, []byte(sealingKey+"\n"))
	return "scram.key_file=" + file
}

func setUser(name string, mechanism int8, iterations int32) *kmsg.AlterUserSCRAMCredentialsRequest {
	return &kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
		{Name: name, Mechanism: mechanism, Iterations: iterations, Salt: []byte("salt"), SaltedPassword: bytes.Repeat([]byte{7}, 32)}}}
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
	r.prepare(0, func(*side) kmsg.Request { return setUser("carol", scramSHA512, 5000) })
	r.add("all", describeUsers()).eventually = true
	r.add("one that is there and one that is not", describeUsers("carol", "nobody"))
	r.add("one twice", describeUsers("carol", "carol"))
}

func alterUsersScript(r *recorder) {
	r.add("a new user", setUser("alice", scramSHA256, 4096))
	r.add("another password", setUser("alice", scramSHA256, 16384))
	r.add("another mechanism", setUser("alice", scramSHA512, 4096))
	r.add("too few iterations", setUser("alice", scramSHA256, 4095))
	r.add("too many iterations", setUser("alice", scramSHA256, 16385))
	r.add("an unknown mechanism", setUser("alice", 0, 4096))
	r.add("no name", setUser("", scramSHA256, 4096))
	twice := setUser("alice", scramSHA256, 4096)
	twice.Deletions = deleteUser("alice", scramSHA512).Deletions
	r.add("a user twice", twice)
	r.add("delete", deleteUser("alice", scramSHA256))
	r.add("delete again", deleteUser("alice", scramSHA256))
	r.add("delete nobody", deleteUser("nobody", scramSHA256))
	r.add("delete no name", deleteUser("", scramSHA256))
	r.add("none", kmsg.NewPtrAlterUserSCRAMCredentialsRequest())
}
