package server

import (
	"bytes"
	"fmt"
	"regexp"
	"strings"

	"lockstep/kafkawire"
	"lockstep/proxy/upstream"
)

var (
	scramMechanisms = map[string]int8{"SCRAM-SHA-256": kafkawire.ScramSHA256, "SCRAM-SHA-512": kafkawire.ScramSHA512}

	// scramFirst finds the name in a client's first message (RFC 5802, section 7).
	scramFirst = regexp.MustCompile(`^[ny],(?:a=[^,]*)?,(?:m=[^,]*,)?n=([^,]+),r=`)
	scramName  = strings.NewReplacer("=2C", ",", "=3D", "=")

	errUserOutdated = fmt.Errorf("%w: the broker did not take the last change of this SCRAM user", upstream.ErrLost)
)

// checkSCRAMUser returns an error, which closes the connection, if a token begins the login of a user whose credential
// on the broker may be stale. Other users can still log in.
func (r *request) checkSCRAMUser(token []byte) error {
	mechanism, isSCRAM := scramMechanisms[r.c.session.mechanism]
	ask := r.c.srv.cfg.Admission.OutdatedUsers
	if !isSCRAM || ask == nil || bytes.HasPrefix(token, []byte("c=")) { // the final message names nobody
		return nil
	}
	outdated, known := ask(r.Context)
	if !known {
		return r.BrokerFailed(errUsersUnknown)
	}
	if len(outdated) == 0 {
		return nil
	}
	if m := scramFirst.FindSubmatch(token); m == nil || outdated[kafkawire.User{Name: scramName.Replace(string(m[1])), Mechanism: mechanism}] {
		return r.BrokerFailed(errUserOutdated)
	}
	return nil
}
