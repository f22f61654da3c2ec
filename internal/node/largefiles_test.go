package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lockstep/configs"
	"lockstep/internal/admin"
	"lockstep/internal/security/keyfile"
	"lockstep/internal/security/tlsfiles"
)

func TestLargeSecretFilesAreRefused(t *testing.T) {
	large := filepath.Join(t.TempDir(), "large")
	if err := os.WriteFile(large, make([]byte, 5<<20), 0o600); err != nil {
		t.Fatal(err)
	}

	_, ofToken := admin.ReadToken(large)
	_, ofKey := keyfile.Read(large)
	_, ofCertificates := tlsfiles.ReadCertificates(large)
	_, _, ofPassword := BrokerSecurity(configs.Broker{SecurityProtocol: configs.ProtocolSASLPlaintext,
		SASL: configs.SASL{Mechanism: configs.MechanismPlain, Username: "node", PasswordFile: large}})
	for name, err := range map[string]error{"token": ofToken, "key": ofKey, "certificates": ofCertificates, "password": ofPassword} {
		if err == nil || !strings.Contains(err.Error(), large+" is larger than 4 MiB") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
