package finding

// Kinds of findings about certificates and rights.
const (
	AuthorizerMissing  Kind = "authorizer-missing"
	AuthorizerChanging Kind = "authorizer-changing"
	AuthorizersDiffer  Kind = "authorizers-differ"
	CertificateExpired Kind = "certificate-expired"
	CertificateExpires Kind = "certificate-expires"
	ACLsUnconfirmed    Kind = "acls-unconfirmed"
	AccessRefused      Kind = "access-refused"
	AccessDiffers      Kind = "access-differs"
	HostACLs           Kind = "host-acls"
	ProtectionAdded    Kind = "protection-added"
	ProtectionIgnored  Kind = "protection-ignored"

	RevocationListOutdated   Kind = "revocation-list-outdated"
	IssuedCertificateRefused Kind = "issued-certificate-refused"
)

const (
	applyProtections = "under systemd, run sudo lockstep migrate --apply-protections on that machine; otherwise change the node's settings as the message says, and restart it"
	laterProtections = "docs/operating/security.md#protections-that-you-add-to-a-broker"
)

var ofAccess = []Description{
	{AuthorizerMissing, Problem, "A broker has no authorizer, although the cluster requires one or another broker has one.",
		"set authorizer.class.name on that broker as on the others, and restart it",
		"docs/operating/security.md#a-broker-without-the-authorizer"},
	{AuthorizerChanging, Warning, "An authorizer is being added or removed.",
		"finish the change on every broker, one at a time",
		"docs/operating/security.md#the-authorizer"},
	{AuthorizersDiffer, Warning, "Only some brokers have `allow.everyone.if.no.acl.found` or `super.users`.",
		"create the ACLs that clients need, starting with one on the cluster resource; then delete the setting from the brokers that have it, and restart them one at a time",
		"docs/operating/security.md#brokers-whose-settings-differ"},
	{CertificateExpired, Problem, "A certificate has expired, so new connections fail.",
		"renew it",
		"docs/operating/certificates.md#renew-them"},
	{CertificateExpires, Warning, "A certificate will expire soon.",
		"renew it",
		"docs/operating/certificates.md#renew-them"},
	{RevocationListOutdated, Problem, "A revocation list is past its next update, so a node may accept a certificate that was revoked since.",
		"put the CA's current list into ssl.crl_file, which needs no restart",
		"docs/operating/security.md#revoked-certificates"},
	{IssuedCertificateRefused, Clients, "A broker refuses the certificates that its node issues for clients, or the node refuses the broker's.",
		"let that listener trust broker.client_certificates.ca_cert_file; if the broker's JVM checks revocation, set ssl.crl_file on the nodes first, and then remove that option",
		"docs/operating/security.md#clients-with-certificates"},
	{ACLsUnconfirmed, Problem, "A node denies all requests, because its copy of the ACLs may be out of date.",
		"check the network between that node and the catalog's leader",
		"docs/operating/security.md#a-node-that-is-cut-off"},
	{AccessRefused, Problem, "A broker does not let its node read or write ACLs or users.",
		"make Lockstep's user one of that broker's super.users, and compare the brokers' releases",
		"docs/operating/security.md#permissions"},
	{AccessDiffers, Warning, "The brokers have different ACLs, quotas or users, or the nodes have different keys in `scram.key_file`.",
		"set the ACLs, quotas or users again through a node",
		"docs/operating/security.md"},
	{HostACLs, Warning, "ACLs that name client hosts do not work as written, because a broker sees its node's address instead of the client's.",
		"rewrite those ACLs for users instead of hosts",
		"docs/operating/security.md#hosts-in-acls"},
	{ProtectionAdded, Problem, "A node serves no client, because a protection was added to its broker, and the node does not enforce it.",
		applyProtections, laterProtections},
	{ProtectionIgnored, Warning, "A node does not enforce a protection that its broker has had all along.",
		applyProtections, laterProtections},
}
