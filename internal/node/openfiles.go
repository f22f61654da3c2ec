package node

import (
	"math"
	"syscall"

	"github.com/hashicorp/go-hclog"

	"lockstep/configs"
	"lockstep/proxy/server"
)

// openFiles returns the process's limit, which Go has raised to the hard one.
func openFiles() uint64 {
	var l syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l); err != nil {
		return math.MaxUint64 // only a sandbox refuses this call
	}
	return l.Cur
}

// fitConnections lowers the clients' connections to what a limit of open files allows.
func fitConnections(limits *server.Limits, cfg configs.Config, files uint64, log hclog.Logger) {
	fit := cfg.ShareFiles(files).Clients
	if fit >= limits.MaxConnections {
		return
	}

	log.Info("the limit of open files allows fewer clients than limits.max_connections", "open-files", files, "connections", fit,
		"open-files-needed", cfg.FilesNeeded())
	limits.MaxConnections = fit
	limits.OpenFiles = files
}
