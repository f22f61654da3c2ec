package brokersettings

import (
	"regexp"
	"slices"
	"strings"

	"lockstep/configs"
)

// CheckRevocation is Java's property with which a broker refuses revoked certificates. Kafka has no setting for that.
const CheckRevocation = "com.sun.net.ssl.checkRevocation"

// RevocationOnBroker is the advice for a broker whose node issues certificates in the names of its clients.
const RevocationOnBroker = "Remove that option from the broker before its next start, because it would refuse the certificates that its node issues."

// javaLimits are the system and security properties that restrict a JVM's TLS connections.
var javaLimits = strings.Fields(`jdk.tls.server.protocols jdk.tls.server.cipherSuites jdk.tls.server.SignatureSchemes jdk.tls.namedGroups
	jdk.tls.disabledAlgorithms jdk.certpath.disabledAlgorithms`)

// obsolete matches what Java can disable, and what a node refuses anyway. It is written in lower case and without spaces.
var obsolete = regexp.MustCompile(`^(|sslv2hello|sslv[23]|tlsv1|tlsv1\.1|dtlsv1\.0|rc4|des|3des_ede_cbc|anon|null|ecdh|tls_rsa_\*|md[25]|md5withrsa|` +
	`(dh|dsa)(keysize<\d+)?|eckeysize<224|rsakeysize<1024|includejdk\.disabled\.namedcurves)$`)

func disablesOnlyObsolete(name, list string) bool {
	entries := strings.Split(strings.Join(strings.Fields(strings.ToLower(list)), ""), ",")
	return strings.HasSuffix(name, ".disabledAlgorithms") && !slices.ContainsFunc(entries, func(e string) bool { return !obsolete.MatchString(e) })
}

// ChecksRevocation reports whether a JVM with these properties checks whether a certificate is revoked.
func ChecksRevocation(java map[string]string) bool {
	return strings.EqualFold(java[CheckRevocation], "true")
}

// JavaProtections returns those of the JVM's properties that protect a TLS listener.
func (b Broker) JavaProtections() map[string]string {
	set := make(map[string]string)
	for _, name := range javaLimits {
		if b.Java[name] != "" && !disablesOnlyObsolete(name, b.Java[name]) {
			set[name] = b.Java[name]
		}
	}
	if ChecksRevocation(b.Java) {
		set[CheckRevocation] = "true"
	}
	return set
}

// lostOfJava is for a node that has a TLS listener.
func (b Broker) lostOfJava(node configs.Config) Losses {
	lost := Losses{}
	for name := range b.JavaProtections() {
		if name != CheckRevocation {
			lost[name] = "This is an option of the broker's JVM. " + tlsOfNodes
		}
	}

	asksForCertificates := strictness(node.SSL.ClientAuth) > 0 || b.clientAuth(node) != ""
	if ChecksRevocation(b.Java) && asksForCertificates && node.SSL.CRLFile == "" {
		lost[CheckRevocation] = "The broker's JVM checks revocation, and the node would accept a revoked certificate. Keep the CA's current " +
			"revocation list in a file on each machine, and set ssl.crl_file to its path: in lockstep.yaml, or with --set of lockstep init."
		if node.Broker.ClientCertificates.Enabled() {
			lost[CheckRevocation] += " " + RevocationOnBroker
		}
	}
	return lost
}
