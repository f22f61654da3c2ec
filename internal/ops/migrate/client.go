package migrate

import (
	"context"
	"fmt"
	"time"

	"lockstep/internal/broker"
	"lockstep/internal/ops/kafkaclient"
)

const clientTimeout = 5 * time.Second

// client is an ordinary Kafka client on this machine, at the address that the broker and the node hand to each other.
type client struct {
	kafkaclient.Client
	// topic is one whose end offsets it could read from the broker. It is empty if there is none, as when the advertised address
	// does not lead back to this machine.
	topic string
}

func newClient(bc broker.Config) client {
	return client{ID: "lockstep-migrate", Addr: bc.BootstrapServer, TLS: bc.TLS, Login: bc.SASL}
}

// try returns why the client is not served. The error is not wrapped, because its cause would get advice on the admin port.
func (c client) try(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, clientTimeout)
	defer cancel()

	_, err := c.Metadata(ctx)
	if err == nil && c.topic != "" {
		_, err = c.Ends(ctx, c.topic)
	}
	if err != nil {
		return fmt.Errorf("a client at %s is not served: %s", c.Addr, err.Error())
	}
	return nil
}

// pending is try for Console.awaitUnits.
func (c client) pending(ctx context.Context) string {
	if err := c.try(ctx); err != nil {
		return err.Error()
	}
	return ""
}

// reading returns a client that also reads the end offsets of a topic, if that works now.
func (c client) reading(ctx context.Context, topic string) client {
	reader := client{c.Client, topic}
	if reader.try(ctx) != nil {
		return c
	}
	return reader
}
