package configs

import (
	"errors"
	"strings"
	"testing"
)

func TestAllowedClients(t *testing.T) {
	c, err := loadShared(t, []string{"allowed_clients=internal: Cluster,INTERNAL:local,INTERNAL:10.0.0.0/8,INTERNAL:fd00::1,INTERNAL:::ffff:192.0.2.0/120"})
	if err != nil {
		t.Fatal(err)
	}
	const want = "cluster, local, 10.0.0.0/8, fd00::1/128, 192.0.2.0/24"
	if a, limited := c.AllowedAt("INTERNAL"); !limited || a.String() != want || a.Everyone() {
		t.Errorf("INTERNAL admits %q (limited: %t), want %q", a, limited, want)
	}
	if a, limited := c.AllowedAt("EXTERNAL"); limited {
		t.Errorf("EXTERNAL has no entries, and admits only %q", a)
	}
}

func TestMistakesOfAllowedClients(t *testing.T) {
	for entry, want := range map[string]string{
		"cluster":               "write LISTENER:WHO",
		"INTERNAL:":             "write LISTENER:WHO",
		"INTERNAL:app.example":  "write LISTENER:WHO",
		"INTERNAL:10.0.0.0/33":  "write LISTENER:WHO",
		"INTERNAL:fe80::1%eth0": "write LISTENER:WHO",
		"INTERNAL:10.1.2.3/8":   "write 10.1.2.3 for the one address, or 10.0.0.0/8",
		"INTERNAL:0.0.0.0":      "to admit everyone",
		"INTRENAL:cluster":      "no listener has this name",
	} {
		if _, err := loadShared(t, []string{"allowed_clients=" + entry}); !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", entry, err, want)
		}
	}
}

// Whatever an entry for a listener says, the listener is limited, and by valid networks.
func FuzzAllowedClients(f *testing.F) {
	for _, who := range []string{"cluster", "10.0.0.0/8", "::ffff:0:0/96", "::ffff:0:0/95", "::1", ""} {
		f.Add(who)
	}
	f.Fuzz(func(t *testing.T, who string) {
		a, limited := Config{AllowedClients: []string{"A:" + who}}.AllowedAt("A")
		if !limited || len(a.Networks) > 0 && !a.Networks[0].IsValid() {
			t.Errorf("%q admits %q (limited: %t)", who, a, limited)
		}
	})
}
