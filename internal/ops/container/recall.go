package container

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"lockstep/internal/ops/kafkaconf"
)

// Recall completes a Move with what the installed file says. m has the node's ports, its machine's name as Alias, the cluster's
// id, and Starter. Settings are only those that the user's files spell out.
func (in *Installed) Recall(ctx context.Context, e Engine, m Move) (Move, error) {
	node := in.first.service(NodeService)
	m.Image = currentName(node.at("image").text())

	networks := node.at("networks")
	if !slices.ContainsFunc(networks.keys(), func(name string) bool { return slices.Contains(networks.at(name).at("aliases").words(), m.Alias) }) {
		m.Alias = ""
	}

	if err := in.recallRelay(&m); err != nil {
		return m, fmt.Errorf("the broker's entrypoint in %s: %w; restore it", in.Path, err)
	}
	if !in.FollowsProject() {
		return m, nil
	}

	if err := in.readImage(ctx, e, in.starterTarget(m)); err != nil {
		return m, err
	}
	if err := in.Broker.check(); err != nil {
		return m, err
	}

	var err error
	if m.Settings, err = in.Broker.declaredSettings(); err != nil {
		return m, err
	}
	m.ClusterID = in.formattedID(m.ClusterID)
	m.Lines, err = in.recallLines(m)
	return m, err
}

func (in *Installed) recallRelay(m *Move) error {
	if in.Broker.HostNetwork {
		return nil
	}

	s := in.first.service(in.service)
	for _, item := range s.at("volumes").items() {
		if item.at("target").Value == relayProgram {
			m.Relay = item.at("source").text()
		}
	}

	addrs, _ := takeFlag(s.at("entrypoint").words(), "--listen")
	if addrs == nil || m.Relay == "" {
		return errors.New("it has no relay")
	}

	m.Listeners = nil
	for _, addr := range addrs {
		host, port, _ := net.SplitHostPort(addr) // then it has no port
		number, err := strconv.Atoi(port)
		if err != nil {
			return err
		}
		m.Listeners = append(m.Listeners, Listener{Port: number, Loopback: host != ""})
	}
	return nil
}

// starterTarget returns where the file mounts the patched kafka-server-start.sh, or "".
func (in *Installed) starterTarget(m Move) string {
	for _, item := range in.first.service(in.service).at("volumes").items() {
		if item.at("source").text() == m.Starter {
			return item.at("target").text()
		}
	}
	return ""
}

// readImage adds what the broker's image says. Its container cannot tell: that has the relay, and may be of an older image.
func (in *Installed) readImage(ctx context.Context, e Engine, starter string) error {
	b := in.Broker
	name := cmp.Or(b.Image, b.Project.Name+"-"+b.Service)

	raw, err := e(ctx, nil, "image", "inspect", "--format", "{{json .Config}}", "--", name)
	if err != nil && (starter != "" || imageNamed(name) == nil && b.Entrypoint == nil) {
		return fmt.Errorf("how the broker starts is not known: %w; pull or build its image first, with docker compose --file and only your own files", err)
	}
	if err != nil {
		in.Notes = append(in.Notes, fmt.Sprintf("The engine does not have the image %s, so it is only known by its name. Run this again "+
			"after docker compose pull.", Command(name)))
		return nil
	}

	var image inspected
	if err := json.Unmarshal(raw, &image.Config); err != nil {
		return fmt.Errorf("read the image %s: %w", name, err)
	}
	image.Config.WorkingDir = cmp.Or(b.WorkingDir, image.Config.WorkingDir)
	b.mergeRunning(image.broker())
	if starter == "" {
		return nil
	}

	created, err := e(ctx, nil, "create", "--entrypoint", "true", "--", name)
	if err != nil {
		return err
	}
	id := strings.TrimSpace(string(created))

	text, readErr := e.readFile(ctx, id, starter)
	b.running.starter = starter
	b.running.starterText = string(text)

	_, err = e(context.WithoutCancel(ctx), nil, "rm", "--volumes", id)
	if readErr != nil && b.family() == nil && b.call() == nil {
		return fmt.Errorf("the image %s: %w; correct the target of kafka-server-start.sh in %s", name, readErr, in.Path)
	}
	return err
}

// declaredSettings is Settings without guesses about the image's own files.
func (b *Broker) declaredSettings() (kafkaconf.Properties, error) {
	call := b.call()
	if b.Kind() != "" || b.family() != nil && !b.needsStarter() && (call == nil || !call.own) {
		return b.Settings()
	}
	if call == nil {
		return b.writtenSettings()
	}

	settings := kafkaconf.Properties{}
	mounted, _ := b.readSettings(b.absolute(call.file())) // it may be only in the image
	maps.Copy(settings, mounted)
	maps.Copy(settings, call.overrides())
	return settings, nil
}

func (in *Installed) words() []string {
	s := in.first.service(in.service)
	return slices.Concat(s.at("entrypoint").words(), s.at("command").words())
}

// recallLines returns the settings that the file gives the broker, in whichever way.
func (in *Installed) recallLines(m Move) (kafkaconf.Properties, error) {
	lines := kafkaconf.Properties{}
	if in.Broker.Kind() != "" {
		lines.SetListeners([]kafkaconf.Listener{{Name: "PLAINTEXT", Protocol: "PLAINTEXT", Bound: m.Broker.At, Advertised: m.Broker.At}})
		return lines, nil // its flags only have its address
	}

	env := in.first.service(in.service).at("environment")
	for _, name := range env.keys() {
		if key := settingOf(name); key != "" && env.at(name).ShortTag() != "!!null" {
			entries, err := kafkaconf.Parse([]byte("key=" + env.at(name).text()))
			if err != nil {
				return nil, fmt.Errorf("%s in %s: %w", name, in.Path, err)
			}
			lines[key] = kafkaconf.Collect(entries)["key"]
		}
	}

	words := in.words()
	if in.starterTarget(m) != "" {
		text, err := kafkaconf.ReadFile(m.Starter)
		if err != nil {
			return nil, err
		}
		words = []string{string(text)}
	}
	maps.Copy(lines, addedOverrides(words))

	if clients, _, err := lines.Listeners(); err != nil || lines[kafkaconf.KeyListeners] == "" || clients == nil {
		return nil, fmt.Errorf("%s does not have Kafka's listeners: restore it; only %s changes the kind of a broker", in.Path, ExchangeScript)
	}
	return lines, nil
}

// settingOf returns the setting that a variable of the override stands for, in any image.
func settingOf(variable string) string {
	if bitnami := imageNamed("bitnami/kafka"); strings.HasPrefix(variable, bitnami.prefix) {
		return bitnami.key(variable)
	}
	return apache.key(variable)
}

var firstOverride = regexp.MustCompile(` ` + overrideFlag + ` '?advertised\.listeners=`)

// addedOverrides returns the arguments that setLines has added. They follow the user's and are sorted, so they begin at the last
// advertised.listeners.
func addedOverrides(words []string) kafkaconf.Properties {
	for i, word := range slices.Backward(words) {
		if i > 0 && words[i-1] == overrideFlag && strings.HasPrefix(word, kafkaconf.KeyAdvertised+"=") {
			return (&call{args: words[i-1:]}).overrides()
		}
		if all := firstOverride.FindAllStringIndex(word, -1); all != nil {
			args, _ := shellWords(word[all[len(all)-1][0]:], nil)
			return (&call{args: args}).overrides()
		}
	}
	return nil
}

var assignedID = regexp.MustCompile(`(?:-t |--cluster-id[ =]|\b\w*(?i:id)=)"?([\w-]{22})(?:[\s";&]|$)`)

// formattedID returns the id that formatOnce has put into the command. It is the cluster's unless init had --cluster-id.
func (in *Installed) formattedID(ofCluster string) string {
	if found := assignedID.FindStringSubmatch(strings.Join(in.words(), " ")); found != nil {
		return found[1]
	}
	return ofCluster
}
