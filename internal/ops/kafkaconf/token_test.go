package kafkaconf

import (
	"strings"
	"testing"
)

func TestLoginWithADelegationToken(t *testing.T) {
	for option, want := range map[string]bool{"": false, `tokenauth="true"`: true} {
		p := Properties{"sasl.mechanism": "SCRAM-SHA-256", "sasl.jaas.config": "ScramLoginModule required username=id password=hmac " + option + ";"}
		login, err := p.login()
		if err != nil {
			t.Fatal(err)
		}

		_, first, err := login.Authenticate(t.Context(), "")
		if err != nil || strings.HasSuffix(string(first), ",tokenauth=true") != want {
			t.Errorf("with %q the first message is %q: %v", option, first, err)
		}
	}
}
