package doctor

import "io/fs"

// moreFiles says how to raise the limit of open files. In a container the runtime sets it.
func moreFiles(root fs.FS, getenv func(string) string) string {
	const lower = "lower limits.max_connections"
	if getenv("KUBERNETES_SERVICE_HOST") != "" {
		return lower + ": a pod gets its limit from the container runtime of its machine"
	}
	for _, mark := range []string{".dockerenv", "run/.containerenv"} {
		if _, err := fs.Stat(root, mark); err == nil {
			return "raise the container's limit (--ulimit nofile, or ulimits in a compose file), or " + lower
		}
	}
	return "raise LimitNOFILE of the systemd unit (ulimit -n), or " + lower
}
