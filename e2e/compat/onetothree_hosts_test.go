//go:build e2e

package compat

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

const brokerConfig = "/etc/kafka/server.properties"

// ownFiles makes the rest of a machine, in a new mount namespace and with a new host name. What
// it writes below /etc, /opt and /var stays in memory, or goes to the machine's folder.
const ownFiles = `
cd "$1"
hostname "$2"
mkdir layers
mount -t tmpfs tmpfs layers
for d in etc opt var/lib var/log; do
  mkdir -p layers/$d/upper layers/$d/work
  mount -t overlay overlay -o "lowerdir=/$d,upperdir=layers/$d/upper,workdir=layers/$d/work" /$d
done
for d in etc/kafka etc/lockstep var/lib/kafka var/lib/lockstep var/lib/lockstep-kafka var/log/lockstep-kafka var/backups usr/local/bin; do
  mkdir -p $d /$d
  mount --bind $d /$d
done
mkdir -p /opt/jars
mount --bind "$3" /opt/jars
rm -f /etc/hosts
cp ../hosts /etc/hosts
echo made
exec sleep infinity`

func hostName(id int) string { return "kafka-" + strconv.Itoa(id) }

// host is one of the page's machines. It belongs to the test's goroutine.
type host struct {
	t         *testing.T
	name, dir string
	machine   *harness.Machine
	addr      string
	pid       int                         // of the process that keeps the namespaces
	units     map[string]*harness.Process // what systemctl has started
	enabled   map[string]bool             // what starts at a reboot
	old       *harness.KafkaDist          // the release of the unit kafka, if it uses ZooKeeper
	stopped   []time.Time                 // when the broker was told to stop
}

// newHosts makes n machines, and lets the test resolve their names. It needs harness.InOwnNetwork.
func newHosts(t *testing.T, dir string, n int) map[string]*host {
	machines := harness.NewMachines(t, n)
	own, _ := os.Hostname() // Java looks it up
	names := "127.0.0.1 localhost " + own + "\n"
	for id := 1; id <= n; id++ {
		names += fmt.Sprintf("%s %s.example %[2]s\n", machines[id].Host, hostName(id))
	}
	check(t, os.WriteFile(filepath.Join(dir, "hosts"), []byte(names), 0o644))
	_, err := harness.RunTool(t.Context(), "mount", "--bind", filepath.Join(dir, "hosts"), "/etc/hosts")
	check(t, err)
	// A copy, because the real programs would run if the checkout lost them meanwhile.
	check(t, os.CopyFS(filepath.Join(dir, "standins"), os.DirFS("compat/standins")))
	packKafka(t, dir, harness.Kafka(t), "/opt/jars")
	hosts := map[string]*host{}
	for id := 1; id <= n; id++ {
		h := &host{t: t, name: hostName(id), dir: filepath.Join(dir, hostName(id)), addr: machines[id].Host, units: map[string]*harness.Process{}}
		h.machine = machines[id]
		h.boot()
		hosts[h.name] = h
	}
	return hosts
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (h *host) boot() {
	check(h.t, os.MkdirAll(filepath.Join(h.dir, "home"), 0o755))
	h.enabled = map[string]bool{}
	said := harness.NewLines()
	cmd := h.machine.Command("unshare", "--mount", "--propagation", "private", "--uts", "sh", "-ec", ownFiles, "sh", h.dir, h.name, filepath.Dir(harness.Kafka(h.t).Libs))
	cmd.Stdout, cmd.Stderr = said, said
	p, err := harness.StartProcess(h.name, cmd)
	check(h.t, err)
	h.t.Cleanup(func() {
		h.kill()
		check(h.t, p.Kill9())
	})
	ctx, cancel := context.WithTimeout(h.t.Context(), time.Minute)
	defer cancel()
	if err := said.WaitFor(ctx, func(all []string) bool { return len(all) > 0 }); err != nil || said.Snapshot()[0] != "made" {
		h.t.Fatalf("make the files of %s, which needs root and overlayfs: %v %s", h.name, err, said.Text())
	}
	h.pid = p.PID
}

// command is exec.Command on the machine, in the operator's home and with the stand-ins.
func (h *host) command(args ...string) *exec.Cmd {
	e2e, err := os.Getwd()
	check(h.t, err)
	home := filepath.Join(h.dir, "home")
	return exec.Command("nsenter", append([]string{"--target", strconv.Itoa(h.pid), "--net", "--mount", "--uts",
		"env", "-i", "-C", home, "HOME=" + home, "PATH=" + filepath.Dir(h.dir) + "/standins:/usr/local/bin:/usr/bin:/bin",
		"MACHINES=" + filepath.Dir(h.dir), "CHECKOUT=" + filepath.Dir(e2e), "BINARY=" + harness.LockstepBinary(h.t)}, args...)...)
}

func (h *host) java(log string, args ...string) *exec.Cmd {
	dist := harness.Kafka(h.t)
	java, err := filepath.EvalSymlinks(dist.Java)
	check(h.t, err)
	return h.command(slices.Concat([]string{java, "-Duser.timezone=UTC"}, dist.JVMFlags(512, filepath.Join(h.dir, log)), args)...)
}

// installKafka configures and formats a broker as Kafka's quick start does, with the machine's name.
func (h *host) installKafka() {
	text, err := os.ReadFile("testdata/server.properties")
	check(h.t, err)
	check(h.t, os.WriteFile(filepath.Join(h.dir, brokerConfig), []byte(strings.ReplaceAll(string(text), "{host}", h.name+".example")), 0o644))
	out, err := h.java("StorageTool.log", "kafka.tools.StorageTool", "format", "--standalone", "-t", "OneToThreeBrokerNo001A", "-c", brokerConfig).CombinedOutput()
	if err != nil {
		h.t.Fatalf("format the broker of %s: %v\n%s", h.name, err, out)
	}
}

// run is shell for a line that must succeed.
func (h *host) run(line string) {
	h.t.Helper()
	ctx, cancel := context.WithTimeout(h.t.Context(), time.Duration(harness.EnvInt(h.t, "MOVE_MINUTES", 10))*time.Minute)
	defer cancel()

	said := harness.NewLines()
	began := time.Now()
	err := h.shell(ctx, line, said)
	h.t.Logf("%s %s$ %s    (%s)\n%s", began.Format(time.TimeOnly), h.name, line, time.Since(began).Round(100*time.Millisecond), said.Text())
	if err != nil {
		h.t.Fatalf("on %s: %s: %v", h.name, line, err)
	}
}

// shell gives a line to a shell on the machine, and plays systemd for it.
func (h *host) shell(ctx context.Context, line string, out io.Writer) error {
	orders, ordered, err := os.Pipe()
	if err != nil {
		return err
	}
	defer orders.Close()

	answers, answer, err := os.Pipe()
	if err != nil {
		return errors.Join(err, ordered.Close())
	}
	defer answer.Close()

	cmd := h.command("bash", "-ec", line)
	cmd.Stdin = strings.NewReader("y\n") // the operator confirms
	cmd.Stdout = out
	cmd.Stderr = out
	cmd.ExtraFiles = []*os.File{ordered, answers}
	p, err := harness.StartProcess("shell of "+h.name, cmd)
	if err := errors.Join(err, ordered.Close(), answers.Close()); err != nil {
		return err
	}

	ended := make(chan error, 1)
	go func() {
		ended <- p.Wait(ctx)
		orders.Close() // a job in the background may still have the other end
	}()
	for lines := bufio.NewScanner(orders); lines.Scan(); {
		fmt.Fprintln(answer, h.answer(ctx, lines.Text()))
	}
	return <-ended
}

// answer is the line that the stand-in for systemctl reads.
func (h *host) answer(ctx context.Context, order string) string {
	if unit, asked := strings.CutPrefix(order, "is-active "); asked {
		if h.runs(unit) {
			return "active"
		}
		return "inactive"
	}

	if units, asked := strings.CutPrefix(order, "show "); asked {
		return h.show(strings.Fields(units))
	}

	if err := h.systemctl(ctx, order); err != nil {
		return strings.ReplaceAll(err.Error(), "\n", " | ")
	}
	return "ok"
}

// show returns the properties of some units, with "|" for the end of a line.
func (h *host) show(units []string) (text string) {
	if slices.Equal(units, []string{"*"}) {
		units = allUnits
	}
	for _, unit := range units {
		pid, state := 0, "inactive"
		if h.runs(unit) {
			pid, state = h.units[unit].PID, "active"
		}
		if dropIn, err := os.ReadFile(fmt.Sprintf("/proc/%d/root/etc/systemd/system/%s.service.d/zz-lockstep-guard.conf", h.pid, unit)); err == nil {
			_, command, _ := strings.Cut(strings.TrimSpace(string(dropIn)), "\nExecStartPre=")
			text += "ExecStartPre=" + command + "|"
		}
		if unit == "lockstep" {
			text += "User=lockstep|ExecStart={ argv[]=lockstep serve --config /etc/lockstep/lockstep.yaml ; }|"
		}
		text += fmt.Sprintf("Id=%s.service|LoadState=loaded|MainPID=%d|ActiveState=%s||", unit, pid, state)
	}
	return text
}

// allUnits are in the order in which they start.
var allUnits = []string{"zookeeper", "kafka", "lockstep-kafka", "lockstep"}

func (h *host) runs(unit string) bool { return h.units[unit] != nil && !h.units[unit].Exited() }

var unitOrder = regexp.MustCompile(`^(start|enable|enable --now|restart|stop|disable --now)((?: zookeeper| kafka| lockstep-kafka| lockstep)+)$`)

// systemctl stops the units in reverse order and starts them in order, as After= makes systemd do.
func (h *host) systemctl(ctx context.Context, order string) error {
	if order == "reboot" {
		return h.reboot(ctx)
	}

	m := unitOrder.FindStringSubmatch(order)
	if m == nil {
		return fmt.Errorf("the stand-in does not know %q", order)
	}
	named, stops := strings.Fields(m[2]), m[1] == "stop" || m[1] == "disable --now"
	if m[1] == "enable" || strings.HasSuffix(m[1], "--now") {
		for _, unit := range named {
			h.enabled[unit] = !stops
		}
	}
	if m[1] == "enable" {
		return nil
	}
	for _, unit := range slices.Backward(allUnits) {
		if p := h.units[unit]; p != nil && slices.Contains(named, unit) && (m[1] == "restart" || stops) {
			if unit == "kafka" {
				h.stopped = append(h.stopped, time.Now())
			}
			if err := p.Stop(ctx); err != nil {
				return err
			}
			delete(h.units, unit)
		}
	}
	for _, unit := range allUnits {
		if !h.runs(unit) && slices.Contains(named, unit) && !stops {
			if err := h.start(ctx, unit); err != nil {
				return err
			}
		}
	}
	return nil
}

// reboot returns when the machine is back. Its files and mounts stay.
func (h *host) reboot(ctx context.Context) error {
	if err := h.systemctl(ctx, "stop zookeeper kafka lockstep-kafka lockstep"); err != nil {
		return err
	}

	order := "start"
	for unit, enabled := range h.enabled {
		if enabled {
			order += " " + unit
		}
	}
	return h.systemctl(ctx, order)
}

// start returns at once for the broker, and for the node when it listens, as Type=notify does.
func (h *host) start(ctx context.Context, unit string) error {
	cmd, err := h.unitCommand(unit)
	if err != nil {
		return err
	}
	log := filepath.Join(h.dir, unit+".log")
	out, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer out.Close()
	cmd.Stdout, cmd.Stderr = out, out
	p, err := harness.StartProcess(unit+" of "+h.name, cmd)
	if err != nil {
		return err
	}
	if h.units[unit] = p; unit != "lockstep" {
		return nil
	}
	err = harness.WaitUntil(ctx, 50*time.Millisecond, func(context.Context) error {
		if p.Exited() {
			return nil
		}
		conn, err := net.DialTimeout("tcp", h.addr+":7501", time.Second)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	if p.Exited() {
		return fmt.Errorf("the node ended: %s", harness.Tail(log, 5))
	}
	return err
}

// kill ends the node and the broker with SIGKILL.
func (h *host) kill() {
	for unit, p := range h.units {
		check(h.t, p.Kill9())
		delete(h.units, unit)
	}
}

var brokerStarted = regexp.MustCompile(`(?m)^(\S+) INFO .*(?:Kafka Server started|\[KafkaServer id=\d+\] started)`)

// awaitBroker returns when the broker has started after its last stop, and how long it was away.
func (h *host) awaitBroker() (away time.Duration) {
	harness.WaitFor(h.t, "the broker of "+h.name, 5*time.Minute, func(context.Context) error {
		text, err := os.ReadFile(filepath.Join(h.dir, "broker.log"))
		starts := brokerStarted.FindAllSubmatch(text, -1)
		if err != nil || len(starts) <= len(h.stopped) {
			return errors.Join(err, errors.New("its log does not say that it has started"))
		}
		at, err := time.Parse("2006-01-02T15:04:05,000", string(starts[len(h.stopped)][1]))
		if len(h.stopped) > 0 {
			away = at.Sub(h.stopped[len(h.stopped)-1])
		}
		return err
	})
	return away
}
