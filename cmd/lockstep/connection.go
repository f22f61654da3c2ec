package main

import (
	"github.com/spf13/cobra"

	"lockstep/internal/admin"
)

// Every command that contacts a node has the same connection flags, so a shell alias can put them first. Other commands reject
// them: recover --admin would seem to act on another node, but acts on this machine.

// defaultAdmin are the admin ports of the demo's nodes. The first is a node's default.
var defaultAdmin = []string{"127.0.0.1:7501", "127.0.0.1:7502", "127.0.0.1:7503"}

const ownNodeFirst = "; default: this machine's node, or else the demo's"

// connectToAny adds the connection flags to a command that any node can serve.
func connectToAny(cmd *cobra.Command, addrs *[]string) {
	cmd.Flags().StringSliceVar(addrs, "admin", defaultAdmin, "admin addresses of nodes, host:port or https://host:port; one that responds is enough"+ownNodeFirst)
	cmd.Flags().Lookup("admin").DefValue = "[]"
	credentialFlags(cmd)
}

// connectToOne adds the connection flags to a command that concerns one node.
func connectToOne(cmd *cobra.Command, addr *string, node string) {
	cmd.Flags().StringVar(addr, "admin", defaultAdmin[0], "admin address, host:port, of "+node+ownNodeFirst)
	cmd.Flags().Lookup("admin").DefValue = ""
	credentialFlags(cmd)
}

func credentialFlags(cmd *cobra.Command) {
	configFlag(cmd, ownFileUsage)
	cmd.Flags().String("admin-ca", "", "PEM file with the CA of the nodes' admin certificates; enables https; default: "+adminCAVariable)
	cmd.Flags().String("admin-cert", "", "PEM file with a client certificate, for nodes with admin.tls.ca_file; default: "+admin.CertVariable)
	cmd.Flags().String("admin-key", "", "private key of --admin-cert; default: "+admin.KeyVariable)
	cmd.Flags().String("token-file", "", "file with the nodes' admin token; default: the token in "+admin.TokenVariable+", or admin.token_file of this machine's node")
}
