package kafkawire

import (
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// ACL is one access control entry, in Kafka's codes (AclBinding).
type ACL struct {
	Resource   int8   `json:"resource"`
	Name       string `json:"name"`
	Pattern    int8   `json:"pattern"`
	Principal  string `json:"principal"`
	Host       string `json:"host"`
	Operation  int8   `json:"operation"`
	Permission int8   `json:"permission"`
}

// AppliesToTopic reports whether the ACL names a topic, literally, by a prefix or by the wildcard.
func (a ACL) AppliesToTopic(name string) bool {
	switch {
	case a.Resource != int8(kmsg.ACLResourceTypeTopic):
		return false
	case a.Pattern == int8(kmsg.ACLResourcePatternTypePrefixed):
		return strings.HasPrefix(name, a.Name)
	}
	return a.Name == name || a.Name == "*"
}

// String describes the ACL for operators. Names are quoted and cut short, because users chose them.
func (a ACL) String() string {
	return fmt.Sprintf("%s %.100q from %.100q to %s %s %s %.100q", kmsg.ACLPermissionType(a.Permission), a.Principal, a.Host,
		kmsg.ACLOperation(a.Operation), kmsg.ACLResourcePatternType(a.Pattern), kmsg.ACLResourceType(a.Resource), a.Name)
}

// DescribedACLs lists the ACLs in a response to DescribeAcls.
func DescribedACLs(resp *kmsg.DescribeACLsResponse) []ACL {
	var acls []ACL
	for _, r := range resp.Resources {
		for _, e := range r.ACLs {
			acls = append(acls, ACL{int8(r.ResourceType), r.ResourceName, int8(r.ResourcePatternType), e.Principal, e.Host, int8(e.Operation), int8(e.PermissionType)})
		}
	}
	return acls
}

// Quota names one value: a key such as consumer_byte_rate of an entity. The
// entity is a user, a client id or both (KIP-546).
type Quota struct {
	UserIs   NameKind `json:"user_is,omitempty"`
	User     string   `json:"user,omitempty"`
	ClientIs NameKind `json:"client_is,omitempty"`
	Client   string   `json:"client,omitempty"`
	Key      string   `json:"key"`
}

// NameKind says what a Quota's user or client id means.
type NameKind = int8

// The kinds of names.
const (
	NameAbsent  NameKind = 0 // the entity has no such name
	NameDefault NameKind = 1 // every name without a value of its own
	NameGiven   NameKind = 2 // the name itself
)

// QuotaChange sets one quota, or deletes it.
type QuotaChange struct {
	Quota  Quota   `json:"quota"`
	Delete bool    `json:"gone,omitempty"`
	Value  float64 `json:"value"`
}

// String describes the quota's entity and key for operators.
func (q Quota) String() string {
	var text strings.Builder
	text.WriteString(q.Key + " of")
	for _, part := range []struct {
		kind, name string
		is         NameKind
	}{{"user", q.User, q.UserIs}, {"client id", q.Client, q.ClientIs}} {
		switch part.is {
		case NameDefault:
			text.WriteString(" the default " + part.kind)
		case NameGiven:
			fmt.Fprintf(&text, " %s %.100q", part.kind, part.name)
		}
	}
	return text.String()
}

// User names one SCRAM credential (KIP-554).
type User struct {
	Name      string `json:"name"`
	Mechanism int8   `json:"mechanism"`
}

// The SCRAM mechanisms, by Kafka's codes.
const (
	ScramSHA256 = 1
	ScramSHA512 = 2
)

// String describes the user for operators.
func (u User) String() string {
	return fmt.Sprintf("%.100q (SCRAM-SHA-%d)", u.Name, 256*int(u.Mechanism))
}

// UserChange sets a user's password, or deletes the user.
type UserChange struct {
	User
	Delete     bool
	Credential Credential
}

// Credential is enough to log in. It must reach no log and no disk.
type Credential struct {
	Iterations           int32
	Salt, SaltedPassword []byte
}
