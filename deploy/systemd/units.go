// Package systemd embeds the node's units, so that a program that was installed without a package can print them.
package systemd

import "embed"

// Units are the unit files, by name. They run /usr/local/bin/lockstep.
//
//go:embed *.service
var Units embed.FS
