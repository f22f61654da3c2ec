package doctor

import (
	"math"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// procWith returns a directory that stands for /proc.
func procWith(t *testing.T, meminfo string) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "meminfo"), []byte(meminfo), 0o600); err != nil {
		t.Fatal(err)
	}
	return dir
}

// The lower of the machine's memory and the cgroup's limit applies.
func TestReadMemory(t *testing.T) {
	t.Parallel()
	const machine = 8 << 30
	proc := procWith(t, "MemTotal:        8388608 kB\nMemFree:          123456 kB\n")
	for name, tt := range map[string]struct {
		cgroup uint64
		err    error
		limit  int64
	}{
		"no control groups":         {err: memlimit.ErrNoCgroup, limit: machine},
		"no limit":                  {err: memlimit.ErrNoLimit, limit: machine},
		"an unreadable limit":       {err: os.ErrPermission, limit: machine},
		"a container":               {cgroup: 512 << 20, limit: 512 << 20},
		"a limit above the machine": {cgroup: math.MaxUint64, limit: machine},
	} {
		got, err := readMemory(proc, func() (uint64, error) { return tt.cgroup, tt.err })
		if want := (Memory{MachineBytes: machine, LimitBytes: tt.limit}); err != nil || got != want {
			t.Errorf("%s: %+v, %v; want %+v", name, got, err, want)
		}
	}
	if _, err := readMemory(t.TempDir(), memlimit.Limit(1)); err == nil {
		t.Error("no /proc/meminfo, and no error")
	}
	if _, err := readMemory(procWith(t, "MemFree: 123456 kB\n"), memlimit.Limit(1)); err == nil {
		t.Error("no MemTotal, and no error")
	}
}

func TestReadMemoryOfThisMachine(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has /proc/meminfo")
	}
	if m, err := ReadMemory(); err != nil || m.LimitBytes <= 0 || m.LimitBytes > m.MachineBytes {
		t.Errorf("%+v, %v", m, err)
	}
}

func TestMemoryFindings(t *testing.T) {
	t.Parallel()
	has(t, memoryFindings(1<<30, Memory{MachineBytes: 8 << 30, LimitBytes: 8 << 30}), OK, "1024 MiB of 8192")
	has(t, memoryFindings(1<<30, Memory{MachineBytes: 8 << 30, LimitBytes: 1280 << 20}), OK, "1024 MiB of 1280")
	has(t, memoryFindings(1<<30, Memory{MachineBytes: 8 << 30, LimitBytes: 1 << 30}), Warning, "container or service may use 1024")
	has(t, memoryFindings(1<<30, Memory{MachineBytes: 1 << 30, LimitBytes: 1 << 30}), Warning, "the machine has 1024")
}
