package kubemove

import (
	"context"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/sasl/scram"

	"lockstep/internal/broker"
	"lockstep/internal/sys/smallfile"
	"lockstep/kafkawire"
)

// Kafka exports no SCRAM password, so the other brokers get one only if it is set again through a node.

// iterations is Kafka's default.
const iterations = 4096

// ReadPasswords reads a file with one comma-separated password for each name, in the same order.
func ReadPasswords(names []string, file string) (map[string]string, error) {
	if len(names) == 0 {
		return nil, nil
	}
	raw, err := smallfile.Read(file)
	if err != nil {
		return nil, err
	}
	all := []string{strings.TrimRight(string(raw), "\r\n")}
	if len(names) > 1 {
		all = strings.Split(all[0], ",")
	}
	if len(all) != len(names) {
		return nil, fmt.Errorf("takeover.scramUsers has %d names, and its Secret %d passwords: list one name for each", len(names), len(all))
	}
	passwords := make(map[string]string)
	for i, name := range names {
		passwords[name] = all[i]
	}
	return passwords, nil
}

// asUser logs in as u, which verifies the password, and then calls do.
func asUser(ctx context.Context, address string, u kafkawire.User, password string, do func(*broker.Admin) error) error {
	login := scram.Auth{User: u.Name, Pass: password}
	bc := broker.Config{BootstrapServer: address, SASL: login.AsSha512Mechanism()}
	if u.Mechanism == kafkawire.ScramSHA256 {
		bc.SASL = login.AsSha256Mechanism()
	}
	admin := broker.NewAdmin(bc)
	_, err := admin.ClusterID(ctx)
	if err == nil {
		err = do(admin)
	}
	return errors.Join(err, admin.Close())
}

func (t *Takeover) checkPasswords(ctx context.Context, p plan) (all error) {
	for _, u := range p.Users {
		if password, has := t.Passwords[u.Name]; has {
			if err := asUser(ctx, at(p.IP, t.Node.Broker.ClientServer), u, password, func(*broker.Admin) error { return nil }); err != nil {
				all = errors.Join(all, fmt.Errorf("%s cannot log in: %w; correct takeover.scramUsers", u, err))
			}
		}
	}
	return all
}

// setPasswords logs in to node 1 as each user and sets the same password again, which replicates it. A rejection does not fail
// the move: lockstep status reports the user.
func (t *Takeover) setPasswords(ctx context.Context, p plan) error {
	for _, u := range p.Users {
		password, has := t.Passwords[u.Name]
		if !has {
			continue
		}
		change, err := withPassword(u, password)
		if err != nil {
			return err
		}
		refused := func(u kafkawire.User, err error) {
			t.Log.Warn("a password was not set again", "user", u.String(), "error", err, "next", "set it through node 1 with kafka-configs.sh, before the cluster grows")
		}
		err = t.await(ctx, "node 1 has the password of "+u.String(), func(ctx context.Context) error {
			err := asUser(ctx, t.Node.AdvertisedListeners[0].Address(), u, password, func(a *broker.Admin) error {
				return a.AlterUsers(ctx, []kafkawire.UserChange{change}, refused)
			})
			if broker.IsPermanent(err) { // it has been changed since
				refused(u, err)
				return nil
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func withPassword(u kafkawire.User, password string) (kafkawire.UserChange, error) {
	hash := sha512.New
	salt := []byte(rand.Text())
	if u.Mechanism == kafkawire.ScramSHA256 {
		hash = sha256.New
	}
	salted, err := pbkdf2.Key(hash, password, salt, iterations, hash().Size())
	return kafkawire.UserChange{User: u, Credential: kafkawire.Credential{Iterations: iterations, Salt: salt, SaltedPassword: salted}}, err
}
