package doctor

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"

	"lockstep/configs"
	"lockstep/internal/testkit/testaddr"
)

// Doctor logs in to the broker as the node's user. With a wrong password it names broker.sasl, and it never prints the password.
func TestDoctorAuthenticates(t *testing.T) {
	b, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.EnableSASL(), kfake.Superuser("PLAIN", "lockstep", "doctors-secret"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Close)
	for password, reached := range map[string]bool{"doctors-secret": true, "doctors-wrong": false} {
		file := filepath.Join(t.TempDir(), "password")
		if err := os.WriteFile(file, []byte("\ufeff"+password+"\r\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		host := testaddr.Local()
		cfg, err := configs.Load("", []string{"node.id=1", "cluster.id=t", "data_dir=" + t.TempDir(), "listeners=PLAINTEXT://" + host.Free(t),
			"raft.peers=1=" + host.Free(t), "admin.listen=" + host.Free(t), "broker.bootstrap_server=" + b.ListenAddrs()[0],
			"broker.security_protocol=SASL_PLAINTEXT", "broker.sasl.mechanism=PLAIN", "broker.sasl.username=lockstep", "broker.sasl.password_file=" + file}, nil)
		if err != nil {
			t.Fatal(err)
		}
		found, err := Examine(t.Context(), cfg, nil, "")
		if err != nil {
			t.Fatal(err)
		}
		out := fmt.Sprint(found)
		if refused := strings.Contains(out, "broker.sasl"); refused == reached || strings.Contains(out, password) {
			t.Errorf("want reached %v, and no password in the output:\n%s", reached, out)
		}
	}
}
