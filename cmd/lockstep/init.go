package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lockstep/internal/ops/container"
	"lockstep/internal/ops/setup"
)

// operatorDir is the default of --dir.
const operatorDir = setup.OperatorDir

func initCommand() *cobra.Command {
	var o setup.Options
	var source setup.Source
	var certs certificateFlags
	cmd := &cobra.Command{
		Use:   "init NAME... [--witness NAME]",
		Short: "Write the configuration, certificates and keys for each machine of a cluster",
		Long: `Write a folder for each machine, with its configuration, certificates, token and keys, and
print the next steps. NAME is the DNS name or IP address by which nodes and clients reach a
machine. The nodes get the ids 1, 2, 3 in this order.

The first name is the machine of the broker in service. Run the command there. It reads that
broker, so that clients find the same ports, cluster id, security and defaults for new topics.
With --new there is no such broker, and all nodes found an empty cluster.

If the broker runs in a container, name its Compose file in --broker-config. Each folder then
has a Compose file too: an override for the first machine, and a whole one for the others.

It only writes --dir, which must be new or empty. That directory also has the key of the
cluster's CA: keep it, on none of the machines.`,
		Example: `  lockstep init kafka-1.example kafka-2.example kafka-3.example --broker-config /etc/kafka/server.properties
  lockstep init kafka-1.example kafka-2.example kafka-3.example --broker-config compose.yaml
  lockstep init --new kafka-1.example kafka-2.example --witness small.example`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			o.Names, o.Source = args, source
			if o.Certificates, err = certs.get(); err != nil {
				return err
			}
			if err := checkInit(o, source); err != nil {
				return err
			}
			ctx, cancel := interruptible()
			defer cancel()
			if source.Offline, source.Engine = source.Offline || o.New, container.Docker; !source.Offline {
				o.Resolve = func(host string) ([]string, error) { return net.DefaultResolver.LookupHost(ctx, host) }
				o.Source.InUse = setup.PortInUse
			}
			b, err := setup.ReadBroker(ctx, source)
			if err != nil {
				return failed(err)
			}
			return printSteps(cmd.OutOrStdout())(setup.Create(o, b))
		},
	}
	initFlags(cmd, &o, &source)
	certs.add(cmd)
	cmd.AddCommand(initInstallCommand(), initAddCommand(), initRenewCommand(), initUpdateCommand(), initTryCommand())
	return cmd
}

func initFlags(cmd *cobra.Command, o *setup.Options, source *setup.Source) {
	f := cmd.Flags()
	f.StringVar(&o.Dir, "dir", operatorDir, "the directory to write")
	f.StringVar(&o.Witness, "witness", "", "a machine without a broker that only votes")
	f.BoolVar(&o.New, "new", false, "no broker is in service; --broker-config is then a pattern for all brokers")
	f.StringVar(&source.File, "broker-config", "", "the broker's server.properties, its Compose file, or the output of docker inspect; needed if it has users or keystores")
	f.StringVar(&source.Kind, "broker-kind", "", "what the broker is: "+strings.Join(setup.BrokerKinds(), ", ")+"; default: what its file or its responses show")
	f.StringVar(&source.Service, "service", "", "the broker's service or container, if --broker-config has several")
	f.StringVar(&o.Image, "image", container.NodeImage, "the nodes' image, for a broker in a container; one without a slash is made on each machine")
	f.StringVar(&o.BrokerImage, "broker-image", "", "the image of new brokers, for a broker in a container; default: "+container.DefaultImage)
	f.StringVar(&source.Address, "broker", "", "where the broker listens now, host:port; default: from --broker-config, or 127.0.0.1:9092")
	f.StringVar(&source.CommandConfig, "command-config", "", "properties of a client that may describe the broker's configs, as for Kafka's tools")
	f.BoolVar(&source.Offline, "offline", false, "do not ask the broker, only read --broker-config")
	f.StringVar(&o.ClusterID, "cluster-id", "", "the cluster id; default: the broker's")
	f.StringSliceVar(&o.Listeners, "listeners", nil, "names of the broker's listeners that the nodes take over; those on loopback are then open to the network; default: all, and private ones stay private")
	f.IntVar(&o.RaftPort, "raft-port", 7400, "the nodes' internode port")
	f.IntVar(&o.AdminPort, "admin-port", 7501, "the nodes' admin port")
	f.IntVar(&o.PortOffset, "broker-port-offset", 10000, "added to the brokers' ports when they move to loopback")
	f.StringVar(&o.Root, "root", "", "for several nodes on one machine: each has its /etc and /var below node-ID in this directory")
	f.StringArrayVar(&o.Sets, "set", nil, "set one key on all nodes, for example --set raft.groups=1 (may be repeated)")
	clientNameFlags(cmd, &o.ClientNames)
	for _, without := range []string{"new", "offline"} {
		cmd.MarkFlagsMutuallyExclusive(without, "broker")
		cmd.MarkFlagsMutuallyExclusive(without, "command-config")
	}
}

func clientNameFlags(cmd *cobra.Command, names *setup.ClientNames) {
	cmd.Flags().StringSliceVar(&names.Floating, "floating", nil, "a floating address for each node with a broker, in their order, as [NAME=]ADDRESS; the node advertises NAME")
	cmd.Flags().StringVar(&names.BootstrapName, "bootstrap-name", "", "a DNS name that will resolve to all nodes, such as the one that applications have now")
}

func checkInit(o setup.Options, source setup.Source) error {
	switch {
	case min(o.RaftPort, o.AdminPort) < 1 || max(o.RaftPort, o.AdminPort) > 65535:
		return errors.New("--raft-port and --admin-port must be between 1 and 65535")
	case o.PortOffset < -65535 || o.PortOffset > 65535:
		return fmt.Errorf("--broker-port-offset %d: must be between -65535 and 65535", o.PortOffset)
	case source.Offline && source.File == "":
		return errors.New("--offline needs --broker-config")
	}
	return o.Check()
}

// printSteps returns a function that prints the next steps from package setup, or returns its error.
func printSteps(w io.Writer) func(string, error) error {
	return func(steps string, err error) error {
		if err == nil {
			_, err = io.WriteString(w, steps)
		}
		return failed(err)
	}
}

// certificateFlags are the flags of the commands that issue certificates.
type certificateFlags struct {
	setup.Certificates
	days int
}

func (c *certificateFlags) add(cmd *cobra.Command) {
	cmd.Flags().IntVar(&c.days, "days", 3650, "how long the nodes' certificates are valid; they never outlast their CA")
	cmd.Flags().StringVar(&c.ListenerCA, "listener-ca", "", "PEM file with a CA that the clients trust; it signs the certificates of TLS listeners")
	cmd.Flags().StringVar(&c.ListenerCAKey, "listener-ca-key", "", "private key of --listener-ca; it is not copied")
	cmd.MarkFlagsRequiredTogether("listener-ca", "listener-ca-key")
}

func (c *certificateFlags) get() (setup.Certificates, error) {
	if c.days < 1 || c.days > 3650 {
		return c.Certificates, fmt.Errorf("--days %d: must be between 1 and 3650", c.days)
	}
	c.Life = time.Duration(c.days) * 24 * time.Hour
	return c.Certificates, nil
}

func initAddCommand() *cobra.Command {
	var dir string
	var witness bool
	var floating []string
	var certs certificateFlags
	cmd := &cobra.Command{
		Use:   "add NAME",
		Short: "Write the folder of one more node",
		Long: `Write the folder of one more node, with the next id, and print the next steps. The other nodes
keep their files. Changes that you made to their configurations are not copied.`,
		Example: `  lockstep init add kafka-4.example`,
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := certs.get()
			if err != nil {
				return err
			}
			return printSteps(cmd.OutOrStdout())(setup.Add(dir, args[0], witness, c, floating...))
		},
	}
	cmd.Flags().StringVar(&dir, "dir", operatorDir, "the directory that lockstep init wrote")
	cmd.Flags().BoolVar(&witness, "witness", false, "the node has no broker, and only votes")
	cmd.Flags().StringSliceVar(&floating, "floating", nil, "its floating address, as [NAME=]ADDRESS, if the other nodes have one")
	certs.add(cmd)
	return cmd
}

func initRenewCommand() *cobra.Command {
	var dir string
	var names setup.ClientNames
	var certs certificateFlags
	cmd := &cobra.Command{
		Use:   "renew",
		Short: "Give all nodes' folders new certificates",
		Long: `Replace the certificates and their keys in all nodes' folders. The CA stays, so old and new
certificates work together. lockstep init install --certificates puts them in place, and the
nodes use them without a restart.

--floating and --bootstrap-name add their names to the certificates for clients, and hold for
nodes that you add later. They change no node's configuration.`,
		Example: `  lockstep init renew`,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := certs.get()
			if err != nil {
				return err
			}
			return printSteps(cmd.OutOrStdout())(setup.RenewFor(dir, c, names))
		},
	}
	clientNameFlags(cmd, &names)
	cmd.Flags().StringVar(&dir, "dir", operatorDir, "the directory that lockstep init wrote")
	certs.add(cmd)
	return cmd
}
