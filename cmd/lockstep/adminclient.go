package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"lockstep/internal/admin"
)

// adminCAVariable stands for --admin-ca.
const adminCAVariable = "LOCKSTEP_ADMIN_CA"

// adminClient returns a client for nodes, configured by the flags and the environment. What they leave unset
// comes from this machine's node, which also replaces the default of --admin.
func adminClient(cmd *cobra.Command) (*admin.Client, error) {
	if err := trimAdminFlag(cmd); err != nil {
		return nil, err
	}

	secure, err := adminClientTLS(cmd)
	if err != nil {
		return nil, err
	}
	own, err := useOwnNode(cmd)
	if err != nil {
		return nil, err
	}
	if secure != nil && secure.RootCAs == nil && own.tls != nil { // a client certificate without --admin-ca
		secure.RootCAs = own.tls.RootCAs
		secure.ServerName = own.tls.ServerName
	}

	c := admin.NewClient(cmp.Or(secure, own.tls))
	c.FindToken(own.tokenFile)
	return c, useTokenFlag(cmd, c)
}

// useTokenFlag replaces the client's token by that of --token-file, if the flag is given.
func useTokenFlag(cmd *cobra.Command, c *admin.Client) (err error) {
	if file := textFlag(cmd, "token-file"); file != "" {
		c.Token, err = admin.ReadToken(file)
	}
	return err
}

// noNodeError says why no node gave its status. A node that asks for a login does respond, so its refusal is the whole error.
func noNodeError(errs []error) error {
	if i := slices.IndexFunc(errs, admin.NeedsLogin); i >= 0 {
		return errs[i]
	}
	return fmt.Errorf("%w\n%w", errNoNode, errors.Join(errs...))
}

// adminClientTLS returns nil if neither a CA nor a certificate is given.
func adminClientTLS(cmd *cobra.Command) (*tls.Config, error) {
	ca := cmp.Or(textFlag(cmd, "admin-ca"), os.Getenv(adminCAVariable))
	cert := cmp.Or(textFlag(cmd, "admin-cert"), os.Getenv(admin.CertVariable))
	key := cmp.Or(textFlag(cmd, "admin-key"), os.Getenv(admin.KeyVariable))
	if ca == "" && cert == "" && key == "" {
		return nil, nil
	}
	return admin.ClientTLS(ca, cert, key)
}

// textFlag returns the value of a flag, "" if the command has no such flag.
func textFlag(cmd *cobra.Command, name string) string {
	if f := cmd.Flags().Lookup(name); f != nil {
		return f.Value.String()
	}
	return ""
}

// trimAddress drops the spaces of a list, and what a browser adds to the address of the status page.
func trimAddress(addr string) string {
	addr, _, _ = strings.Cut(strings.TrimSpace(addr), "#")
	addr, _, _ = strings.Cut(addr, "?")
	return strings.TrimSuffix(addr, "/")
}

// trimAdminFlag applies trimAddress to --admin, which takes one address or several.
func trimAdminFlag(cmd *cobra.Command) error {
	flag := cmd.Flags().Lookup("admin")
	if flag == nil || !flag.Changed {
		return nil
	}

	list, several := flag.Value.(pflag.SliceValue)
	if !several {
		return flag.Value.Set(trimAddress(flag.Value.String()))
	}

	var addrs []string
	for _, addr := range list.GetSlice() {
		addrs = append(addrs, trimAddress(addr))
	}
	return list.Replace(addrs)
}

// checkAdminAddress accepts host:port, with or without https:// or http://.
func checkAdminAddress(addr string) error {
	addr = trimAddress(addr)
	if scheme, rest, ok := strings.Cut(addr, "://"); ok {
		if scheme != "https" && scheme != "http" {
			return fmt.Errorf("%s:// is neither https:// nor http://", scheme)
		}
		addr = rest
	}

	if _, path, found := strings.Cut(addr, "/"); found {
		return fmt.Errorf("must be host:port, without the path %q", "/"+path)
	}
	return checkHostPort(addr)
}

func checkHostPort(addr string) error {
	host, port, err := net.SplitHostPort(addr)
	if err != nil || host == "" {
		return errors.New("must be host:port, for example 127.0.0.1:7501")
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return fmt.Errorf("port %q is not between 1 and 65535", port)
	}
	return nil
}

// withClient runs do with a client for the nodes of --admin.
func (f *adminFlags) withClient(cmd *cobra.Command, do func(context.Context, *admin.Client) error) error {
	if err := f.check(); err != nil {
		return err
	}
	return withClient(cmd, do)
}

// askOne runs do with a client for the one node of --admin.
func askOne(cmd *cobra.Command, addr string, do func(context.Context, *admin.Client) error) error {
	if err := checkAdminAddress(addr); err != nil {
		return fmt.Errorf("--admin %q: %w", addr, err)
	}
	return withClient(cmd, do)
}

// withClient runs do until a signal interrupts it.
func withClient(cmd *cobra.Command, do func(context.Context, *admin.Client) error) error {
	client, err := adminClient(cmd)
	if err != nil {
		return failed(err)
	}
	defer client.Close()
	ctx, cancel := interruptible()
	defer cancel()
	return failed(do(ctx, client))
}
