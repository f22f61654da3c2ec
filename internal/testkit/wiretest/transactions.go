package wiretest

import (
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

// EitherProtocol makes a franz-go client use the first transaction protocol if its id ends in an odd byte, such as the digit 1.
// Otherwise the client uses the second, so numbered producers run both side by side.
func EitherProtocol(id string) kgo.Opt {
	versions := kversion.Stable()
	if id[len(id)-1]%2 != 0 {
		versions.SetMaxKeyVersion(kmsg.EndTxn.Int16(), 4)
	}
	return kgo.MaxVersions(versions)
}
