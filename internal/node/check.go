package node

import (
	"errors"

	"github.com/hashicorp/go-hclog"

	"lockstep/configs"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/store"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/finding"
	"lockstep/proxy/server"
)

// Check reads the files of a validated configuration with the functions that NewProcess uses, and returns every error.
// It writes nothing and opens no connection, so the node may be running.
func Check(cfg configs.Config) (warnings []string, err error) {
	log := hclog.NewNullLogger()
	certs := newCertificates(log)

	raftCfg, raftErr := raftConfig(cfg, "", certs, log)
	if raftErr == nil {
		raftErr = raftnode.CheckDataDir(raftCfg)
	}
	_, tokenErr := adminToken(cfg.Admin)
	_, adminErr := certs.adminTLS(cfg.Admin.TLS)

	errs := []error{raftErr, tokenErr, adminErr}
	if !cfg.Node.Witness {
		errs = append(errs, checkKafkaFiles(cfg, certs), checkBackupFiles(cfg.Backup))
	}

	certs.Open()
	defer certs.Close()
	expired, warnings := finding.Messages(certs.Findings())
	for _, problem := range expired {
		errs = append(errs, errors.New(problem))
	}

	if cfg.Admin.ReadableToken() {
		warnings = append(warnings, "the admin token is sent in cleartext: set admin.tls, or bind admin.listen to loopback")
	}
	return warnings, cfg.Redact(errors.Join(errs...))
}

// checkKafkaFiles reads the files for the connections with clients and with the broker.
func checkKafkaFiles(cfg configs.Config, certs certificates) error {
	_, _, brokerErr := BrokerSecurity(cfg.Broker)
	if brokerErr == nil && cfg.Broker.ClientServer != "" {
		_, brokerErr = UpstreamTLS(cfg.Broker, cfg.Broker.ClientServer)
	}
	certs.watchBroker(cfg.Broker.SSL)

	_, issuerErr := certs.certified(cfg.Broker)
	_, scramErr := SCRAMKeys(cfg)
	listenersErr := certs.secureListeners(cfg, make([]server.Listener, len(cfg.Listeners)))
	return errors.Join(brokerErr, issuerErr, scramErr, listenersErr)
}

func checkBackupFiles(cfg configs.Backup) error {
	if cfg.To == "" {
		return nil
	}

	_, err := archive.New(cfg)
	return errors.Join(err, store.CheckCredentialsFile(cfg))
}
