package container

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// try writes commands that run the new containers' program beside the broker in service. The containers of docker compose run
// get no aliases, so no client finds them.
func (b *Broker) try(w *script, m Move) {
	w.line("\n# Try the ports, names and permissions while the broker still serves.")
	if m.Secrets != "" {
		w.line(`uid=$(docker top "$old" -ww -o pid,uid,args | awk 'NR > 1 { uid = $2 } /kafka\.Kafka|SupportedKafka/ { exit } END { print uid }')`)
		w.line(`[ -n "$uid" ] || fail "docker top does not show the broker's user, so nothing is changed: start the broker"`)
		w.line(`root chown "$uid" %s # a start script that changes its user drops the node's group`, m.Secrets)
	}

	flags := []string{"--node"}
	if !b.HostNetwork {
		b.tryBroker(w, m)
		for _, name := range m.Machines {
			if name != m.Alias {
				flags = append(flags, "--resolve", name)
			}
		}
	}

	fmt.Fprintf(w, "before --file \"$file.new\" %s </dev/null ||\n", b.inNode(b.newPorts(m), flags...))
	w.line(`  fail "the node's container cannot run, so nothing is changed: mend the cause above. If a port is taken, free it. Or begin again: lockstep init with a new --dir picks another, and init install then needs --force"`)
}

// inNode returns the arguments of docker compose that run lockstep init try in a container of the node.
func (b *Broker) inNode(options []string, flags ...string) string {
	if !b.HostNetwork {
		options = append(options, "--entrypoint", relayProgram)
	}
	return Command(slices.Concat([]string{"run", "--rm", "--no-deps", "-T"}, options, []string{NodeService, "init", "try"}, flags)...)
}

// newPorts returns the flags that publish those ports of the node which the broker does not hold now.
func (b *Broker) newPorts(m Move) (flags []string) {
	if b.HostNetwork {
		return nil
	}

	ports, _ := b.splitPorts(m)
	for _, p := range ports {
		if number, err := strconv.Atoi(p.Published); err == nil && b.Publisher(number) != b.Service {
			flags = append(flags, "--publish", strings.TrimPrefix(fmt.Sprintf("%s:%d:%d", p.HostIP, number, p.Target), ":"))
		}
	}
	return flags
}

// tryBroker runs the relay in the broker's image as Kafka's user. It gets none of the broker's volumes.
func (b *Broker) tryBroker(w *script, m Move) {
	options := []string{"--entrypoint", relayProgram, "--volume", m.Relay + ":" + relayProgram + ":ro"}
	command := []string{"init", "try"}
	for _, file := range m.Files {
		options = append(options, "--volume", file+":"+file+":ro")
		command = append(command, "--read", file)
	}

	// The engine would create a missing file as a directory.
	for _, file := range append([]string{m.Relay}, m.Files...) {
		w.line(`[ -f %[1]s ] || fail %[1]s "is missing: run lockstep init install first"`, file)
	}

	var user string
	if m.Secrets != "" {
		user = `--userns host --user "$uid" ` // docker top shows the machine's id
	}
	fmt.Fprintf(w, `docker run --rm --network none %s "$(inspect '{{.Image}}')" %s ||`+"\n", user+Command(options...), Command(command...))
	w.line(`  fail "the broker's new container cannot run, so nothing is changed: mend the cause above"`)
}

// awaitNode waits until the node has reached its broker. The node of an empty broker then waits for the other machines.
// A broker may exit at first, until ZooKeeper has forgotten the old one.
const awaitNode = `began=$(date +%s) last=
until said=$(compose exec -T lockstep lockstep status --ready </dev/null 2>&1); do
  case $said in *"no topic to take over"*) break ;; esac
  took=$(($(date +%s) - began))
  [ "$took" -lt "$limit" ] || fail "the node is not ready after MOVE_TIMEOUT=$limit seconds: $said"

  now=$(docker inspect --format '{{.State.Status}} {{.RestartCount}}' "$(container "$service")" "$(container lockstep)")
  if [ "$took" -ge 60 ] && { [ "$now" != "${last:-$now}" ] || echo "$now" | grep -qv '^running '; }; then
    fail "the broker or the node keeps exiting"
  fi
  last=$now
  sleep 2
done
`
