package broker

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

// Users returns the broker's SCRAM users. Brokers never return passwords.
func (a *Admin) Users(ctx context.Context) ([]kafkawire.User, error) {
	resp, err := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest().RequestWith(ctx, a.caller) // no name: all
	if err == nil {
		err = codeError(resp.ErrorCode, resp.ErrorMessage)
	}
	if err != nil {
		return nil, fmt.Errorf("list the broker's SCRAM users: %w", err)
	}
	var users []kafkawire.User
	for _, r := range resp.Results {
		for _, c := range r.CredentialInfos {
			users = append(users, kafkawire.User{Name: r.User, Mechanism: c.Mechanism})
		}
	}
	return users, nil
}

// OffersSCRAM reports whether a broker with these settings has a SCRAM mechanism on any listener.
func OffersSCRAM(settings map[string]string) bool {
	for name, value := range settings {
		if strings.HasSuffix(name, "sasl.enabled.mechanisms") && strings.Contains(value, "SCRAM") {
			return true
		}
	}
	return false
}

// AlterUsers applies changes, at most one per user and mechanism. Deleting a missing user succeeds. If the broker refuses a
// change, AlterUsers passes it to refused and goes on with the others.
func (a *Admin) AlterUsers(ctx context.Context, changes []kafkawire.UserChange, refused func(kafkawire.User, error)) error {
	byMechanism := make(map[int8][]kafkawire.UserChange) // a request may name a user once
	for _, c := range changes {
		byMechanism[c.Mechanism] = append(byMechanism[c.Mechanism], c)
	}
	for mechanism, all := range byMechanism {
		for part := range slices.Chunk(all, accessPerRequest) {
			resp, err := alterUsersRequest(part).RequestWith(ctx, a.caller)
			if err == nil && len(resp.Results) != len(part) {
				err = fmt.Errorf("%w: %d results", ErrMalformed, len(resp.Results))
			}
			if err != nil {
				return fmt.Errorf("alter %d SCRAM users: %w", len(part), err)
			}
			for _, r := range resp.Results {
				if r.ErrorCode == kerr.ResourceNotFound.Code {
					continue
				}
				if err := reportRefused(kafkawire.User{Name: r.User, Mechanism: mechanism}, codeError(r.ErrorCode, r.ErrorMessage), refused); err != nil {
					return fmt.Errorf("alter SCRAM users: %w", err)
				}
			}
		}
	}
	return nil
}

func alterUsersRequest(changes []kafkawire.UserChange) *kmsg.AlterUserSCRAMCredentialsRequest {
	req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	for _, c := range changes {
		if c.Delete {
			req.Deletions = append(req.Deletions, kmsg.AlterUserSCRAMCredentialsRequestDeletion{Name: c.Name, Mechanism: c.Mechanism})
			continue
		}
		req.Upsertions = append(req.Upsertions, kmsg.AlterUserSCRAMCredentialsRequestUpsertion{Name: c.Name, Mechanism: c.Mechanism,
			Iterations: c.Credential.Iterations, Salt: c.Credential.Salt, SaltedPassword: c.Credential.SaltedPassword})
	}
	return req
}
