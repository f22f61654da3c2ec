package doctor

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"lockstep/configs"
	"lockstep/internal/ops/nodeunit"
	"lockstep/internal/ops/whereis"
)

// nodeUserAdvice is the advice for a permission that the user running doctor lacks, but the node's user may have.
const nodeUserAdvice = "run doctor with sudo, or as the user who runs lockstep; if you are that user, correct the permissions"

// CheckFileAccess returns nil if this user can read the node's files. Otherwise most checks would have to guess, so it returns
// an error finding, plus the findings of the checks that need no files.
func CheckFileAccess(ctx context.Context, cfg configs.Config) []Finding {
	found := deniedFiles(cfg, func(path string) error {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		return f.Close()
	})
	if found == nil {
		return nil
	}
	checks := []Check{noticeCheck(cfg.Notices(os.Environ())), ownNameCheck(whereis.This(), cfg)}
	var advertised []string
	if !cfg.Node.Witness {
		advertised = addressesToResolve(cfg)
	}
	return append(found, runChecks(ctx, append(checks, addressChecks(advertised, otherPeers(cfg))...))...)
}

func deniedFiles(cfg configs.Config, open func(path string) error) []Finding {
	// For data_dir it is enough that the directory can be listed.
	files := []string{cfg.DataDir + string(filepath.Separator) + ".", cfg.Admin.TokenFile}
	pairs := []configs.TLS{cfg.Raft.TLS, cfg.Admin.TLS}
	b := cfg.Broker
	if !cfg.Node.Witness {
		files = append(files, cfg.SCRAM.KeyFile, b.SASL.PasswordFile, b.ClientCertificates.CACertFile, b.ClientCertificates.CAKeyFile)
		if cfg.Backup.To != "" {
			files = append(files, cfg.Backup.KeyFile, cfg.Backup.S3.CredentialsFile)
		}
		pairs = append(pairs, cfg.SSL.TLS, b.SSL)
	}
	for _, p := range pairs {
		files = append(files, p.CertFile, p.KeyFile, p.CAFile)
	}
	var denied []string
	for _, file := range files {
		if name := filepath.Clean(file); file != "" && !slices.Contains(denied, name) && errors.Is(open(file), fs.ErrPermission) {
			denied = append(denied, name)
		}
	}
	if denied == nil {
		return nil
	}
	return []Finding{{Check: "rights", Severity: Error, What: "you may not read " + firstNames(denied),
		Why: "the broker, the disks, the certificates and the node are not checked", Next: nodeUserAdvice}}
}

// ExamineUnitRights reports the files that root can use, but the node's systemd unit cannot.
func ExamineUnitRights(ctx context.Context, e configs.Effective) (found []Finding) {
	for _, denial := range nodeunit.CheckRights(ctx, e) {
		f := Finding{Check: "rights", Severity: Error, What: denial, Why: "the node does not start", Next: "correct that, and run doctor again"}
		if strings.HasPrefix(denial, "backup.") {
			f.Why = "nothing is backed up"
			f.Next = "run sudo lockstep backup enable"
		}
		found = append(found, f)
	}
	return found
}
