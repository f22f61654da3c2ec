package setup

import (
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"syscall"

	"lockstep/configs"
	"lockstep/internal/ops/kafkaconf"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/smallfile"
)

// TryNode runs in the node's container before the move stops anything. It returns all that would keep the node from serving.
func TryNode(cfg configs.Config, names []string, resolve func(string) ([]string, error)) error {
	b := cfg.Broker
	files := []string{cfg.Admin.TokenFile, cfg.SCRAM.KeyFile, cfg.Backup.KeyFile, cfg.Backup.S3.CredentialsFile, b.SASL.PasswordFile,
		b.ClientCertificates.CACertFile, b.ClientCertificates.CAKeyFile, cfg.SSL.CRLFile}
	for _, pair := range []configs.TLS{cfg.Raft.TLS, cfg.Admin.TLS, cfg.SSL.TLS, b.SSL} {
		files = append(files, pair.CertFile, pair.KeyFile, pair.CAFile)
	}
	errs := []error{TryFiles(files...), tryWriting(cfg.DataDir), TryUnused(cfg)}

	for _, addr := range []string{cfg.Raft.Listen, cfg.Admin.Listen} {
		if err := tryListening(addr); err != nil {
			errs = append(errs, fmt.Errorf("%w: free that port", err))
		}
	}

	for _, name := range names {
		found, err := resolve(name)
		if err == nil && slices.ContainsFunc(found, kafkaconf.IsLoopback) {
			err = errors.New("it leads to loopback")
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("containers do not find the machine %s: %w; they do not read this machine's /etc/hosts, "+
				"so put the name into DNS, or run lockstep init with the machines' addresses", name, err))
		}
	}
	return errors.Join(errs...)
}

// TryFiles returns an error for each file that this user cannot read. It skips empty names.
func TryFiles(files ...string) error {
	var errs []error
	for _, file := range slices.Compact(slices.Sorted(slices.Values(files))) {
		if _, err := smallfile.Read(file); err != nil && file != "" {
			errs = append(errs, fmt.Errorf("%w: the container must mount that file, and its user %d must be able to read it", err, os.Geteuid()))
		}
	}
	return errors.Join(errs...)
}

// TryUnused returns nil only if the node is known never to have been in a cluster.
func TryUnused(cfg configs.Config) error {
	member, err := raftnode.WasMember(cfg.DataDir, cfg.Cluster.ID, cfg.Node.ID, uint32(cfg.Raft.Groups))
	if member {
		return errors.New("the node's volume has a cluster already: if the override is lost, lockstep init update restores it; " +
			"if you have left that cluster, remove the volume lockstep-data")
	}
	return err
}

func tryWriting(dir string) error {
	f, err := os.CreateTemp(dir, ".try-")
	if err != nil {
		return fmt.Errorf("%w: give data_dir to the user %d", err, os.Geteuid())
	}
	return errors.Join(f.Close(), os.Remove(f.Name()))
}

func tryListening(addr string) error {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	return l.Close()
}

// PortInUse reports whether a program of this machine listens at a TCP port.
func PortInUse(port int) bool {
	return errors.Is(tryListening(":"+strconv.Itoa(port)), syscall.EADDRINUSE)
}
