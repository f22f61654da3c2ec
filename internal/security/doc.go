// Package security restricts clients and secures connections. aclsync gives the local broker the replicated ACLs, quotas and
// users. hostrules and allowlist decide by a client's address, and quota throttles. tlsfiles, certwatch and keyfile read
// certificates and keys. authgate keeps clients from a broker that lacks the cluster's authorizer. Requests are authorized in
// proxy/rights.
//
// This folder may import broker, fsm, kafkawire, sys.
package security

// Rules on imports, which treetest checks:
//   - internal/security/aclsync must not import github.com/hashicorp/raft*: aclsync reads the catalog through an interface of its
//     own.
//   - internal/security/aclsync must not import lockstep/proxy: aclsync follows the catalog and knows no clients.
