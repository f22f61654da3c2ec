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
)

var ofAccess = []Description{
	{AuthorizerMissing, Problem, "A broker has no authorizer, and the cluster requires one or another broker has one.",
		"set authorizer.class.name on that broker as on the others, and restart it",
		"docs/operating/authorizer.md#a-broker-that-lacks-the-authorizer"},
	{AuthorizerChanging, Warning, "An authorizer is being added or removed.",
		"finish that on every broker, one at a time",
		"docs/operating/authorizer.md"},
	{AuthorizersDiffer, Warning, "Only some brokers have `allow.everyone.if.no.acl.found` or `super.users`.",
		"create the ACLs that clients need, first one on the cluster; then delete that setting from the brokers that have it, and restart one at a time",
		"docs/operating/authorizer.md#brokers-whose-settings-differ"},
	{CertificateExpired, Problem, "A certificate has expired, so new connections fail.",
		"renew it",
		"docs/operating/certificates.md#renew-them"},
	{CertificateExpires, Warning, "A certificate expires soon.",
		"renew it",
		"docs/operating/certificates.md#renew-them"},
	{ACLsUnconfirmed, Problem, "A node authorizes nothing, because its catalog may be old.",
		"check the network between it and the catalog's leader",
		"docs/operating/security.md#a-node-that-is-cut-off"},
	{AccessRefused, Problem, "A broker does not let its node read or write ACLs or users.",
		"make Lockstep's user one of that broker's super.users, and compare the brokers' releases",
		"docs/operating/security.md#permissions"},
	{AccessDiffers, Warning, "Brokers differ in ACLs, quotas or users, or nodes in `scram.key_file`.",
		"set them again through a node",
		"docs/operating/security.md"},
	{HostACLs, Warning, "ACLs by host do not work as written.",
		"write them for users in place of hosts",
		"docs/operating/security.md#hosts-in-acls"},
}
