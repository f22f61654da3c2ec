package doctor

import (
	"testing"
	"testing/fstest"
)

func memoryFiles(text map[string]string) fstest.MapFS {
	files := fstest.MapFS{"proc/meminfo": {Data: []byte("MemTotal:        8388608 kB\nMemFree:          123456 kB\n")}}
	for name, data := range text {
		files[name] = &fstest.MapFile{Data: []byte(data)}
	}
	return files
}

// The lowest limit applies, with both cgroup v1 and v2.
func TestReadMemory(t *testing.T) {
	t.Parallel()
	const machine = 8 << 30
	for name, tt := range map[string]struct {
		files map[string]string
		limit int64
	}{
		"no control groups": {nil, machine},
		"version 2, a container": {map[string]string{"proc/self/cgroup": "0::/\n",
			"sys/fs/cgroup/memory.max": "536870912\n"}, 512 << 20},
		"version 2, no limit": {map[string]string{"proc/self/cgroup": "0::/system.slice/lockstep.service\n",
			"sys/fs/cgroup/system.slice/lockstep.service/memory.max": "max\n"}, machine},
		"version 2, a group above": {map[string]string{"proc/self/cgroup": "0::/system.slice/lockstep.service\n",
			"sys/fs/cgroup/system.slice/lockstep.service/memory.max": "2147483648\n",
			"sys/fs/cgroup/system.slice/memory.max":                  "1073741824\n"}, 1 << 30},
		"version 1, a container that is told its path on the host": {map[string]string{"proc/self/cgroup": "12:cpu,cpuacct:/docker/0a1b\n7:memory:/docker/0a1b\n0::/docker/0a1b\n",
			"sys/fs/cgroup/memory/memory.limit_in_bytes": "268435456\n"}, 256 << 20},
		"version 1, no limit": {map[string]string{"proc/self/cgroup": "7:memory:/\n",
			"sys/fs/cgroup/memory/memory.limit_in_bytes": "9223372036854771712\n"}, machine},
		"version 1, a group above": {map[string]string{"proc/self/cgroup": "7:memory:/kafka/lockstep\n",
			"sys/fs/cgroup/memory/kafka/lockstep/memory.limit_in_bytes": "9223372036854771712\n",
			"sys/fs/cgroup/memory/kafka/memory.limit_in_bytes":          "3221225472\n"}, 3 << 30},
		"another controller's group": {map[string]string{"proc/self/cgroup": "3:cpu:/small\n",
			"sys/fs/cgroup/memory/small/memory.limit_in_bytes": "1048576\n"}, machine},
		"malformed lines": {map[string]string{"proc/self/cgroup": "\nnothing\n"}, machine},
	} {
		got, err := ReadMemory(memoryFiles(tt.files))
		if want := (Memory{MachineBytes: machine, LimitBytes: tt.limit}); err != nil || got != want {
			t.Errorf("%s: %+v, %v; want %+v", name, got, err, want)
		}
	}
	if _, err := ReadMemory(fstest.MapFS{}); err == nil {
		t.Error("no /proc/meminfo, and no error")
	}
	if _, err := ReadMemory(fstest.MapFS{"proc/meminfo": {Data: []byte("nothing\n")}}); err == nil {
		t.Error("no MemTotal, and no error")
	}
}

func TestMemoryFindings(t *testing.T) {
	t.Parallel()
	has(t, memoryFindings(1<<30, Memory{MachineBytes: 8 << 30, LimitBytes: 8 << 30}), OK, "1024 MiB of 8192")
	has(t, memoryFindings(1<<30, Memory{MachineBytes: 8 << 30, LimitBytes: 1280 << 20}), OK, "1024 MiB of 1280")
	has(t, memoryFindings(1<<30, Memory{MachineBytes: 8 << 30, LimitBytes: 1 << 30}), Warning, "container or service may use 1024")
	has(t, memoryFindings(1<<30, Memory{MachineBytes: 1 << 30, LimitBytes: 1 << 30}), Warning, "the machine has 1024")
}
