package node

import (
	"net/netip"
	"testing"
)

func TestOnlyTheBrokersAddressIsTheRelay(t *testing.T) {
	if relayAt("") != nil {
		t.Error("a node without a relay looks for one")
	}

	for client, want := range map[string]bool{"127.0.0.2": true, "::ffff:127.0.0.2": true, "127.0.0.3": false} {
		if got, err := relayAt("127.0.0.2")(t.Context(), netip.MustParseAddr(client)); got != want || err != nil {
			t.Errorf("%s: %v, %v", client, got, err)
		}
	}
}
