package main

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lockstep/configs"
	"lockstep/internal/admin"
	"lockstep/internal/security/tlsfiles"
)

// ownAccess is the TLS trust and the token file from the configuration of this machine's node.
type ownAccess struct {
	tls       *tls.Config
	tokenFile string
}

// useOwnNode points --admin at this machine's node, unless it was given. If it was, the node's CA
// and token are used only for its peers: the token must not go to another cluster.
func useOwnNode(cmd *cobra.Command) (ownAccess, error) {
	cfg, err := ownConfig(cmd)
	flag := cmd.Flags().Lookup("admin")
	if err != nil || cfg.Node.ID == 0 && textFlag(cmd, "config") == "" || flag == nil {
		return ownAccess{}, err
	}
	if flag.Changed && slices.ContainsFunc(adminAddrs(cmd), func(addr string) bool { return !isPeerAdmin(cfg, addr) }) {
		return ownAccess{}, nil
	}
	host, port, err := ownAdmin(cfg)
	if err != nil {
		return ownAccess{}, fmt.Errorf("admin.listen of this machine's node: %w", err)
	}
	own := ownAccess{tokenFile: cfg.Admin.TokenFile}
	if cfg.Admin.TLS.Enabled() {
		trust, name, err := clusterTrust(cfg, host, !flag.Changed)
		if err != nil && !errors.Is(err, fs.ErrPermission) { // the flags may name a copy of the CA
			return ownAccess{}, fmt.Errorf("admin.tls of this machine's node: %w", err)
		}
		own.tls = trust
		host = cmp.Or(name, host)
	}
	if flag.Changed {
		return own, nil
	}
	return own, flag.Value.Set(net.JoinHostPort(host, port))
}

// ownAdmin returns where this machine reaches its node's admin port.
func ownAdmin(cfg configs.Config) (host, port string, err error) {
	host, port, err = net.SplitHostPort(cfg.Admin.Listen)
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host = "127.0.0.1"
	}
	return host, port, err
}

// namePeers adds the other machines to the error that this machine's node does not respond. They can say what became of it.
func namePeers(cmd *cobra.Command, err error) error {
	if !errors.Is(err, errNoNode) || errors.Is(err, admin.ErrExpired) || cmd.Flags().Changed("admin") {
		return err
	}

	cfg, unread := ownConfig(cmd)
	var hosts []string
	for _, p := range cfg.Raft.Peers {
		if host, _, err := net.SplitHostPort(p.Address); err == nil && p.ID != cfg.Node.ID && !slices.Contains(hosts, host) {
			hosts = append(hosts, host)
		}
	}
	if unread != nil || hosts == nil {
		return err
	}

	return fmt.Errorf("%w\nonly this machine's node was asked, and the others may still serve: run lockstep status on %s", err, strings.Join(hosts, " or "))
}

// isPeerAdmin reports whether addr is the admin port of this machine's node, or of a node in raft.peers.
func isPeerAdmin(cfg configs.Config, addr string) bool {
	if cfg.Admin.TLS.Enabled() {
		addr = strings.TrimPrefix(addr, admin.TLSScheme)
	}
	host, port, err := net.SplitHostPort(addr)
	ownHost, ownPort, _ := ownAdmin(cfg)
	if err != nil || port != ownPort {
		return false
	}
	advertised, _, _ := net.SplitHostPort(cfg.Raft.Advertise)
	if strings.EqualFold(host, ownHost) || host != "" && strings.EqualFold(host, advertised) { // the defaults of --admin, which commands print
		return true
	}
	return slices.ContainsFunc(cfg.Raft.Peers, func(p configs.Peer) bool {
		peer, _, _ := net.SplitHostPort(p.Address)
		return strings.EqualFold(peer, host)
	})
}

// clusterTrust returns a TLS config that trusts the admin certificates of the node and its peers, and a host name for which the
// node's certificate is valid. If there is no such name and pin is set, it trusts only that certificate.
func clusterTrust(cfg configs.Config, host string, pin bool) (*tls.Config, string, error) {
	chain, err := tlsfiles.ReadCertificates(cfg.Admin.TLS.CertFile)
	if err != nil {
		return nil, "", err
	}
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}
	peers, _ := tlsfiles.ReadCertificates(cfg.Raft.TLS.CAFile) // on error, only the peers are not trusted
	// An expired certificate is refused anyway. As a root it would hide from the error whether its CA has expired too.
	valid := slices.DeleteFunc(slices.Clone(chain), func(cert *x509.Certificate) bool { return time.Now().After(cert.NotAfter) })
	for _, cert := range slices.Concat(valid, peers) {
		roots.AddCert(cert)
	}
	trust := &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: roots}
	advertised, _, _ := net.SplitHostPort(cfg.Raft.Advertise)
	for _, name := range []string{host, advertised} {
		if chain[0].VerifyHostname(name) == nil {
			return trust, name, nil
		}
	}
	if pin {
		trust, err = admin.OwnTLS(cfg.Admin.TLS.CertFile)
	}
	return trust, "", err
}
