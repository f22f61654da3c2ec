package main

import (
	"crypto/tls"
	"fmt"

	"github.com/hashicorp/go-hclog"

	"lockstep/configs"
	"lockstep/internal/ops/admin"
	"lockstep/internal/tlsfiles"
	"lockstep/proxy/server"
)

// secureListeners adds TLS and SASL to the listeners, which are in the order of the
// configuration.
func secureListeners(cfg configs.Config, listeners []server.Listener, log hclog.Logger) error {
	var files *tlsfiles.Server
	for i, l := range cfg.Listeners {
		listeners[i].SASL = l.Authenticated() || cfg.Broker.ClientsMustLogIn()
		if !l.Encrypted() {
			continue
		}
		if files == nil {
			var err error
			files, err = loadTLS("ssl", cfg.SSL.TLS, cfg.SSL.ClientAuth, log)
			if err != nil {
				return err
			}
		}
		listeners[i].TLS = files.Config()
	}
	return nil
}

// loadTLS reads the TLS files of a section of the configuration. It logs when new files
// replace them.
func loadTLS(section string, t configs.TLS, clientAuth string, log hclog.Logger) (*tlsfiles.Server, error) {
	f := tlsfiles.Files{CertFile: t.CertFile, KeyFile: t.KeyFile, CAFile: t.CAFile, ClientAuth: clientAuth}
	s, err := tlsfiles.Load(f, func(err error) {
		if err != nil {
			log.Error("new TLS files cannot be used; the previous certificate stays in use", "of", section, "error", err,
				"next", "mend the files of "+section+"; the next connection takes them")
			return
		}
		log.Info("took new TLS files", "of", section, "certificate", f.CertFile)
	})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", section, err)
	}
	return s, nil
}

// adminTLS returns the TLS configuration of the admin port, nil for plain HTTP. If a
// client authority is configured, the port asks for a certificate but does not require
// one, because reading needs none.
func adminTLS(cfg configs.TLS, log hclog.Logger) (*tls.Config, error) {
	if !cfg.Enabled() {
		return nil, nil
	}
	clientAuth := tlsfiles.ClientAuthNone
	if cfg.CAFile != "" {
		clientAuth = tlsfiles.ClientAuthRequested
	}
	files, err := loadTLS("admin.tls", cfg, clientAuth, log)
	if err != nil {
		return nil, err
	}
	return files.Config(), nil
}

// adminToken returns the token that the node's admin port requires for changes, "" if none.
func adminToken(cfg configs.Admin) (string, error) {
	if cfg.TokenFile == "" {
		return "", nil
	}
	return admin.ReadToken(cfg.TokenFile)
}
