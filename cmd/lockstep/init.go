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
	"lockstep/internal/ops/cutoff"
	"lockstep/internal/ops/setup"
)

func initCommand() *cobra.Command {
	var o setup.Options
	var source setup.Source
	var certs certificateFlags
	cmd := &cobra.Command{
		Use:   "init NAME... [--witness NAME]",
		Short: "Write the configuration, certificates and keys for each machine of a cluster",
		Long: `Write a folder for each machine, with its configuration, certificates, token and keys, and print
the next steps. NAME is the DNS name or IP address at which nodes and clients reach a machine. The
nodes get the ids 1, 2, 3 in the order of the names.

The first name must be the machine of your existing broker. Run the command on that machine. It
reads the broker's configuration, so that clients find the same ports, cluster id, security
settings and topic defaults after the migration. With sudo, it finds the broker's file by itself,
and gives the folders to the user who called sudo. If you have no broker yet, pass --new, and the
nodes bootstrap an empty cluster.

If the broker has a setting that protects data or restricts clients, and the cluster cannot keep
it, the command stops and names the setting. Pass that name to --give-up to go on without it.

If the broker runs in a container, pass its Compose file as --broker-config. Each folder then also
has a Compose file: an override for the first machine, and a complete file for the others.

The command writes only to --dir, which must be new or empty. The directory also holds the private
key of the cluster's CA. Keep it safe, and not on any of the cluster's machines.`,
		Example: `  sudo lockstep init kafka-1.example --set backup.to=/var/backups/kafka
  lockstep init kafka-1.example kafka-2.example kafka-3.example --broker-config /etc/kafka/server.properties
  lockstep init kafka-1.example kafka-2.example kafka-3.example --broker-config compose.yaml
  lockstep init --new kafka-1.example kafka-2.example --witness small.example`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			o.Names = args
			o.Source = source
			if o.Certificates, err = certs.get(); err != nil {
				return err
			}
			if err := checkInit(o, source); err != nil {
				return err
			}
			return writeFolders(cmd, o, source)
		},
	}
	initFlags(cmd, &o, &source)
	certs.add(cmd)
	cmd.AddCommand(initInstallCommand(), initAddCommand(), initRenewCommand(), initUpdateCommand(), initTryCommand(), initRemovableCommand(), initUnitCommand())
	return cmd
}

// writeFolders reads the broker, writes a folder for each machine, and prints the next steps.
func writeFolders(cmd *cobra.Command, o setup.Options, source setup.Source) error {
	ctx, cancel := interruptible()
	defer cancel()
	source.Offline = source.Offline || o.New
	source.Engine = container.Docker
	if !source.Offline {
		o.Source.Resolve = func(host string) ([]string, error) { return net.DefaultResolver.LookupHost(ctx, host) }
		o.Source.InUse = setup.PortInUse
	}
	if source.File == "" && !source.Offline && source.Kind == "" {
		source.File = cutoff.FindBrokerFile(ctx, source.Address)
		if source.File != "" {
			fmt.Fprintf(cmd.OutOrStdout(), "The broker's file is %q.\n", source.File)
		}
	}
	b, err := setup.ReadBroker(ctx, source)
	if err != nil {
		return failed(err)
	}
	return printSteps(cmd.OutOrStdout())(setup.Create(o, b))
}

func initFlags(cmd *cobra.Command, o *setup.Options, source *setup.Source) {
	f := cmd.Flags()
	f.StringVar(&o.Dir, "dir", setup.OperatorDir, "the directory to write")
	f.StringVar(&o.Witness, "witness", "", "name of a machine for a witness, which votes but has no broker")
	f.BoolVar(&o.New, "new", false, "create a new cluster without an existing broker; --broker-config is then a template for all brokers")
	f.StringVar(&source.File, "broker-config", "", "the broker's server.properties, its Compose file, or the output of docker inspect; "+
		"default: with sudo, the file on the command line of the running Kafka")
	f.StringVar(&source.Kind, "broker-kind", "", "the kind of broker: "+strings.Join(setup.BrokerKinds(), ", ")+"; default: detected from "+
		"its file or its responses")
	f.StringVar(&source.Service, "service", "", "the broker's service or container, if --broker-config has several")
	f.StringVar(&o.Image, "image", container.NodeImage, "the nodes' image, if the broker runs in a container; an image name without a "+
		"slash is built on each machine")
	f.StringVar(&o.BrokerImage, "broker-image", "", "the image of the new brokers, if the broker runs in a "+
		"container; default: "+container.DefaultImage)
	f.StringVar(&source.Address, "broker", "", "where the broker listens now, host:port; default: from --broker-config, or 127.0.0.1:9092")
	f.StringVar(&source.CommandConfig, "command-config", "", "properties of a client that is allowed to describe the broker's "+
		"configs, as for Kafka's tools")
	f.BoolVar(&source.Offline, "offline", false, "do not connect to the broker; only read --broker-config")
	f.StringVar(&o.ClusterID, "cluster-id", "", "the cluster id; default: the broker's")
	f.StringSliceVar(&o.Listeners, "listeners", nil, "names of the broker's listeners that the nodes take over; naming a loopback "+
		"listener opens it to the network; default: all, and private listeners stay private")
	f.IntVar(&o.RaftPort, "raft-port", 7400, "the nodes' internode port")
	f.IntVar(&o.AdminPort, "admin-port", 7501, "the nodes' admin port")
	f.IntVar(&o.PortOffset, "broker-port-offset", 10000, "number to add to the brokers' ports when they move to loopback")
	f.StringVar(&o.Root, "root", "", "to run several nodes on one machine: put each node's /etc and /var under node-ID in this directory")
	f.StringArrayVar(&o.Sets, "set", nil, "override a setting on all nodes, for example --set raft.groups=1 (may be repeated)")
	giveUpFlag(cmd, &o.GiveUp)
	clientNameFlags(cmd, &o.ClientNames)
	for _, without := range []string{"new", "offline"} {
		cmd.MarkFlagsMutuallyExclusive(without, "broker")
		cmd.MarkFlagsMutuallyExclusive(without, "command-config")
	}
}

func giveUpFlag(cmd *cobra.Command, names *[]string) {
	cmd.Flags().StringSliceVar(names, "give-up", nil, "a protective setting of the broker that the cluster does not keep, and that you "+
		"accept to lose (may be repeated)")
}

func clientNameFlags(cmd *cobra.Command, names *setup.ClientNames) {
	cmd.Flags().StringSliceVar(&names.Floating, "floating", nil, "a floating address (virtual IP) for each node with a broker, in "+
		"node order, as [NAME=]ADDRESS; the node advertises NAME")
	cmd.Flags().StringVar(&names.BootstrapName, "bootstrap-name", "", "a DNS name that will resolve to all nodes, such as the name "+
		"that applications use now")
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
	cmd.Flags().IntVar(&c.days, "days", 3650, "how long the nodes' certificates are valid; limited by the expiry of their CA")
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
		Short: "Write the folder for an additional node",
		Long: `Write the folder for an additional node, which gets the next id, and print the next steps. The
other nodes keep their files. Changes that you have made to their configurations are not copied to
the new node.`,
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
	cmd.Flags().StringVar(&dir, "dir", setup.OperatorDir, "the directory that lockstep init wrote")
	cmd.Flags().BoolVar(&witness, "witness", false, "the new node is a witness, which votes but has no broker")
	cmd.Flags().StringSliceVar(&floating, "floating", nil, "the new node's floating address, as [NAME=]ADDRESS, if the other nodes "+
		"have floating addresses")
	certs.add(cmd)
	return cmd
}

func initRenewCommand() *cobra.Command {
	var dir string
	var names setup.ClientNames
	var certs certificateFlags
	cmd := &cobra.Command{
		Use:   "renew",
		Short: "Renew the certificates in all nodes' folders",
		Long: `Renew the certificates and their keys in all nodes' folders. The CA stays the same, so old and new
certificates work together. Install them with lockstep init install --certificates. The nodes use
them without a restart.

The names in --floating and --bootstrap-name are added to the certificates that clients see,
including those of nodes that you add later. These flags do not change any node's configuration.`,
		Example: `  lockstep init renew`,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := certs.get()
			if err != nil {
				return err
			}
			return printSteps(cmd.OutOrStdout())(setup.Renew(dir, c, names))
		},
	}
	clientNameFlags(cmd, &names)
	cmd.Flags().StringVar(&dir, "dir", setup.OperatorDir, "the directory that lockstep init wrote")
	certs.add(cmd)
	return cmd
}
