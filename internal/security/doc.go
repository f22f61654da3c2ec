// Package security holds what limits clients and guards connections. aclsync gives the local broker the replicated
// ACLs, quotas and users. hostrules and allowlist decide by a client's address, and quota throttles. tlsfiles,
// certwatch and keyfile read certificates and keys. What a client may do is asked in proxy/rights.
//
// This folder may import broker, fsm, kafkawire, sys.
package security
