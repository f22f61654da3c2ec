package topicsettings

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
)

func TestEditList(t *testing.T) {
	const name = "leader.replication.throttled.replicas"
	const add, subtract = kmsg.IncrementalAlterConfigOpAppend, kmsg.IncrementalAlterConfigOpSubtract
	long := strings.Repeat("1", 32767-len("0:1,"))
	for i, tc := range []struct {
		op          kmsg.IncrementalAlterConfigOp
		given, want string
		code        int16
	}{
		{add, "0:3, 0:1,0:2,0:3", "0:1,0:3,0:2", 0},
		{subtract, "0:2,0:1,0:1", "", 0},
		{subtract, "0:2", "0:1", 0},
		{add, long, "0:1," + long, 0},
		{add, long + "1", "0:1", kerr.InvalidConfig.Code},
	} {
		config, code := map[string]string{name: "0:1"}, int16(0)
		if p := (&Effective{Brokers: fakeSettings{}}).Edit(config, proxy.SettingEdit{Name: name, Op: tc.op, Value: &tc.given}); p != nil {
			code = p.Code
		}
		if code != tc.code || config[name] != tc.want {
			t.Errorf("edit %d: code %d and %.20q, want %d and %.20q", i, code, config[name], tc.code, tc.want)
		}
	}
}
