package nodeunit

import (
	"context"
	"fmt"
	"os"
	"strings"

	"lockstep/configs"
	"lockstep/deploy/systemd"
	"lockstep/internal/sys/shell"
)

const (
	// FloatingName is the unit of the helper process for floating addresses.
	FloatingName = "lockstep-floating.service"

	// unitProgram is where the embedded units expect the program.
	unitProgram = "/usr/local/bin/lockstep"
)

// Names returns the units that a node needs, in the order in which they start.
func Names(cfg configs.Config) []string {
	if cfg.FloatingAddresses() != nil {
		return []string{FloatingName, Name}
	}
	return []string{Name}
}

// Text returns the file of a unit.
func Text(name string) ([]byte, error) {
	text, err := systemd.Units.ReadFile(name)
	if err != nil {
		return nil, fmt.Errorf("there is no unit %q: name %s or %s", name, Name, FloatingName)
	}
	return text, nil
}

// InstallAdvice says which of a node's units do not exist, and gives the commands that install them with this program. It returns ""
// if all exist, or if systemd does not respond.
func InstallAdvice(ctx context.Context, cfg configs.Config) string {
	var missing []string
	for _, name := range Names(cfg) {
		out, _ := run(ctx, "", "systemctl", "show", "--property=LoadState", name) // after an error, out names no state
		if parse(out).properties["LoadState"] == "not-found" {
			missing = append(missing, name)
		}
	}
	if missing == nil {
		return ""
	}

	advice := "systemd has no unit " + strings.Join(missing, " and no unit ") + ". Install Lockstep's package"
	program, err := os.Executable()
	if err != nil {
		return advice + ", as docs/start/install.md shows."
	}
	return advice + ", or install this program with these commands:\n\n" + installCommands(program, missing)
}

// installCommands does what the package does. The lines form one command, so that it stops at an error, and sudo does not read a
// pasted line as the password. It can be repeated.
func installCommands(program string, units []string) string {
	commands := []string{
		"sudo groupadd --system --force lockstep", // it may be left from a user that was deleted
		"(id lockstep >/dev/null 2>&1 || sudo useradd --system --gid lockstep --home-dir /var/lib/lockstep --shell /usr/sbin/nologin lockstep)",
		"sudo install -d -o lockstep -g lockstep -m 0750 /var/lib/lockstep",
	}
	if !isSameFile(program, unitProgram) {
		commands = append(commands, "sudo install -D -m 0755 "+shell.Quote(program, unitProgram))
	}
	for _, name := range units {
		commands = append(commands, fmt.Sprintf("%s init unit %s | sudo tee /etc/systemd/system/%[2]s >/dev/null", unitProgram, name))
	}
	commands = append(commands, "sudo systemctl daemon-reload")
	return "  " + strings.Join(commands, " &&\n  ") + "\n"
}

func isSameFile(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}
