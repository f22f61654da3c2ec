//go:build unix && !linux

package child

import "syscall"

// attributes lacks Linux's death signal: if this process is killed, the child remains.
func attributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true}
}
