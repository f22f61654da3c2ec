package adminapi

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
)

// Kafka's bounds for iterations (ScramMechanism), and Lockstep's size limit for a salt or a salted password.
const (
	minIterations      = 4096
	maxIterations      = 16384
	maxCredentialBytes = 1024
)

// DescribeUserScramCredentials 0. The broker serves it.
func describeUsers(r *client.Request, req *kmsg.DescribeUserSCRAMCredentialsRequest) (kmsg.Response, error) {
	return client.PassThrough(r, req, rights.Describe)
}

// AlterUserScramCredentials 0 (ScramControlManager.alterCredentials).
//
// The credentials are replicated in encrypted form, and every broker gets them. Deviation from Kafka: changes to the users with
// which nodes log in to their brokers are rejected, because they would lock a node out.
func alterUsers(r *client.Request, req *kmsg.AlterUserSCRAMCredentialsRequest) (kmsg.Response, error) {
	ctx, cancel := context.WithTimeout(r.Context, client.ChangeTimeout)
	defer cancel()
	denied, err := r.Denied(r.May().AlterCluster(ctx))
	if err != nil {
		return nil, err
	}
	asked, repeated := client.OnceEach(userChanges(req), func(c *kafkawire.UserChange) string { return c.Name })
	resp := &kmsg.AlterUserSCRAMCredentialsResponse{Results: make([]kmsg.AlterUserSCRAMCredentialsResponseResult, len(asked))}
	var changes []kafkawire.UserChange
	var results []*kmsg.AlterUserSCRAMCredentialsResponseResult
	for i, c := range asked {
		result := &resp.Results[i]
		problem := cmp.Or(denied, userProblem(&c))
		if problem == nil && repeated[c.Name] {
			problem = proxy.Errorf(kerr.DuplicateResource, "A user credential cannot be altered twice in the same request")
		}
		result.User = c.Name
		result.ErrorCode, result.ErrorMessage = problem.Wire()
		if problem != nil {
			continue
		}

		changes = append(changes, c)
		results = append(results, result)
	}
	if len(changes) > 0 {
		for i, p := range r.Cluster.AlterUsers(ctx, changes) {
			results[i].ErrorCode, results[i].ErrorMessage = p.Wire()
		}
	}
	return resp, nil
}

func userChanges(req *kmsg.AlterUserSCRAMCredentialsRequest) []kafkawire.UserChange {
	changes := make([]kafkawire.UserChange, 0, len(req.Deletions)+len(req.Upsertions))
	for _, d := range req.Deletions {
		changes = append(changes, kafkawire.UserChange{Name: d.Name, Mechanism: d.Mechanism, Delete: true})
	}
	for _, u := range req.Upsertions {
		changes = append(changes, kafkawire.UserChange{Name: u.Name, Mechanism: u.Mechanism,
			Credential: kafkawire.Credential{Iterations: u.Iterations, Salt: u.Salt, SaltedPassword: u.SaltedPassword}})
	}
	return changes
}

// userProblem validates a change. A change that a broker would reject must never be replicated.
func userProblem(c *kafkawire.UserChange) *proxy.KafkaError {
	switch given := c.Credential; {
	case c.Name == "":
		return proxy.Errorf(kerr.UnacceptableCredential, "Username must not be empty")
	case c.Mechanism != kafkawire.ScramSHA256 && c.Mechanism != kafkawire.ScramSHA512:
		return proxy.Errorf(kerr.UnsupportedSaslMechanism, "Unknown SCRAM mechanism")
	case c.Delete:
	case given.Iterations < minIterations:
		return proxy.Errorf(kerr.UnacceptableCredential, "Too few iterations")
	case given.Iterations > maxIterations:
		return proxy.Errorf(kerr.UnacceptableCredential, "Too many iterations")
	case len(given.SaltedPassword) == 0 || max(len(given.Salt), len(given.SaltedPassword)) > maxCredentialBytes:
		return proxy.Errorf(kerr.UnacceptableCredential, "The salted password must not be empty. It and the salt have at most %d bytes each", maxCredentialBytes)
	}
	return namesProblem(c.Name)
}
