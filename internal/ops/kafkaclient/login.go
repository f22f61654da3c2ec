package kafkaclient

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/sasl"
)

// setLogin gives sarama a login in the form that the rest of the program uses.
func setLogin(ctx context.Context, cfg *sarama.Config, login sasl.Mechanism) error {
	s := &cfg.Net.SASL
	s.Enable = true
	s.Mechanism = sarama.SASLMechanism(login.Name())

	switch s.Mechanism {
	case sarama.SASLTypePlaintext:
		_, message, err := login.Authenticate(ctx, "")
		if err != nil {
			return err
		}

		fields := strings.Split(string(message), "\x00") // RFC 4616
		if len(fields) != 3 {
			return errors.New("PLAIN allows no NUL in a user or a password")
		}
		s.AuthIdentity = fields[0]
		s.User = fields[1]
		s.Password = fields[2]

	case sarama.SASLTypeSCRAMSHA256, sarama.SASLTypeSCRAMSHA512:
		// sarama requires both, and only passes them to Begin.
		s.User = "unused"
		s.Password = "unused"
		s.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &scramClient{ctx: ctx, login: login} }

	default:
		return fmt.Errorf("the mechanism %s is not supported", login.Name())
	}
	return nil
}

// scramClient is one SCRAM exchange. sarama leaves the computation to its caller.
type scramClient struct {
	ctx     context.Context
	login   sasl.Mechanism
	session sasl.Session
	done    bool
}

func (c *scramClient) Begin(_, _, _ string) error { return nil }

func (c *scramClient) Step(challenge string) (string, error) {
	var response []byte
	var err error
	if c.session == nil {
		c.session, response, err = c.login.Authenticate(c.ctx, "")
	} else {
		c.done, response, err = c.session.Challenge([]byte(challenge))
	}
	return string(response), err
}

func (c *scramClient) Done() bool { return c.done }
