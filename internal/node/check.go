package node

import (
	"errors"

	"github.com/hashicorp/go-hclog"

	"lockstep/configs"
	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/store"
	"lockstep/internal/raft/raftnode"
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
	filesErr := checkOtherFiles(cfg, certs)
	if !cfg.Node.Witness { // a node starts without these files, and reports that its backup fails
		filesErr = errors.Join(filesErr, checkBackupKey(cfg.Backup), store.CheckCredentialsFile(cfg.Backup))
	}
	warnings, expired := certs.expiry()

	if cfg.Admin.ReadableToken() {
		warnings = append(warnings, "the admin token is sent in cleartext: set admin.tls, or bind admin.listen to loopback")
	}
	return warnings, cfg.Redact(errors.Join(raftErr, filesErr, expired))
}

// checkStartFiles returns what would keep a restarted node from its cluster. Of the expired certificates, only those of raft.tls do.
func checkStartFiles(cfg configs.Config) error {
	log := hclog.NewNullLogger()
	certs := newCertificates(log)

	_, raftErr := raftConfig(cfg, "", certs, log)
	if _, expired := certs.expiry(); expired != nil {
		raftErr = errors.New("the other nodes would refuse it, because a certificate of raft.tls has expired")
	}
	return cfg.Redact(errors.Join(raftErr, checkOtherFiles(cfg, certs)))
}

// checkOtherFiles reads the files that a start needs, except those for Raft.
func checkOtherFiles(cfg configs.Config, certs certificates) error {
	_, tokenErr := adminToken(cfg.Admin)
	_, adminErr := certs.adminTLS(cfg.Admin.TLS)
	if cfg.Node.Witness {
		return errors.Join(tokenErr, adminErr)
	}
	return errors.Join(tokenErr, adminErr, checkKafkaFiles(cfg, certs))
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

func checkBackupKey(cfg configs.Backup) error {
	if cfg.To == "" {
		return nil
	}

	_, err := archive.New(cfg)
	return err
}
