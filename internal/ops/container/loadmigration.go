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

// LoadMigration completes m from the installed file. The caller sets the node's ports, Alias (the machine's name), ClusterID and
// StartScript. The returned Settings are only those that the user's files set explicitly.
func (in *Installed) LoadMigration(ctx context.Context, e Engine, m Migration) (Migration, error) {
	node := in.first.service(NodeService)
	m.Image = currentImageName(node.at("image").text())

	networks := node.at("networks")
	if !slices.ContainsFunc(networks.keys(), func(name string) bool { return slices.Contains(networks.at(name).at("aliases").words(), m.Alias) }) {
		m.Alias = ""
	}

	if err := in.loadRelay(&m); err != nil {
		return m, fmt.Errorf("the broker's entrypoint in %s: %w; restore it", in.Path, err)
	}
	if !in.FollowsProject() {
		return m, nil
	}

	if err := in.readImage(ctx, e, in.startScriptTarget(m)); err != nil {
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
	m.NewSettings, err = in.loadNewSettings(m)
	return m, err
}

func (in *Installed) loadRelay(m *Migration) error {
	if in.Broker.HostNetwork {
		return nil
	}

	s := in.first.service(in.service)
	for _, item := range s.at("volumes").items() {
		if item.at("target").Value == relayProgram {
			m.Relay = item.at("source").text()
		}
	}

	addrs, _ := extractFlag(s.at("entrypoint").words(), "--listen")
	if addrs == nil || m.Relay == "" {
		return errors.New("it does not run lockstep relay")
	}

	m.Listeners = nil
	for _, addr := range addrs {
		host, port, _ := net.SplitHostPort(addr) // after an error port is empty, and Atoi fails
		number, err := strconv.Atoi(port)
		if err != nil {
			return err
		}
		m.Listeners = append(m.Listeners, Listener{Port: number, Loopback: host != ""})
	}
	return nil
}

// startScriptTarget returns where the file mounts the patched kafka-server-start.sh, or "".
func (in *Installed) startScriptTarget(m Migration) string {
	for _, item := range in.first.service(in.service).at("volumes").items() {
		if item.at("source").text() == m.StartScript {
			return item.at("target").text()
		}
	}
	return ""
}

// readImage adds the command and variables of the broker's image. They cannot be read from the container, because its entrypoint is
// the relay and its image may be outdated.
func (in *Installed) readImage(ctx context.Context, e Engine, startScript string) error {
	b := in.Broker
	name := cmp.Or(b.Image, b.Project.Name+"-"+b.Service)

	raw, err := e(ctx, nil, "image", "inspect", "--format", "{{json .Config}}", "--", name)
	if err != nil && (startScript != "" || imageNamed(name) == nil && b.Entrypoint == nil) {
		return fmt.Errorf("the broker's start command is not known: %w; pull or build its image first, "+
			"with docker compose --file and only your own files", err)
	}
	if err != nil {
		in.Notes = append(in.Notes, fmt.Sprintf("Docker does not have the image %s, so its start command is assumed from its name. "+
			"Run this again after docker compose pull.", Command(name)))
		return nil
	}

	var image inspected
	if err := json.Unmarshal(raw, &image.Config); err != nil {
		return fmt.Errorf("read the image %s: %w", name, err)
	}
	image.Config.WorkingDir = cmp.Or(b.WorkingDir, image.Config.WorkingDir)
	b.mergeRunning(image.broker())
	if startScript == "" {
		return nil
	}

	created, err := e(ctx, nil, "create", "--entrypoint", "true", "--", name)
	if err != nil {
		return err
	}
	id := strings.TrimSpace(string(created))

	text, readErr := e.readFile(ctx, id, startScript)
	b.running.startScript = startScript
	b.running.startScriptText = string(text)

	_, err = e(context.WithoutCancel(ctx), nil, "rm", "--volumes", id)
	if readErr != nil && b.family() == nil && b.invocation() == nil {
		return fmt.Errorf("the image %s: %w; correct the target of kafka-server-start.sh in %s", name, readErr, in.Path)
	}
	return err
}

// declaredSettings is Settings without guesses about the image's own files.
func (b *Broker) declaredSettings() (kafkaconf.Properties, error) {
	invocation := b.invocation()
	if b.Kind() != "" || b.family() != nil && !b.needsPatchedScript() && (invocation == nil || !invocation.direct) {
		return b.Settings()
	}
	if invocation == nil {
		return b.userSettings()
	}

	settings := kafkaconf.Properties{}
	mounted, _ := b.readSettings(b.absolute(invocation.file())) // the file may exist only in the image
	maps.Copy(settings, mounted)
	maps.Copy(settings, invocation.overrides())
	return settings, nil
}

func (in *Installed) words() []string {
	s := in.first.service(in.service)
	return slices.Concat(s.at("entrypoint").words(), s.at("command").words())
}

// loadNewSettings returns the settings that the file gives the broker, as variables, as arguments or in the patched start script.
func (in *Installed) loadNewSettings(m Migration) (kafkaconf.Properties, error) {
	newSettings := kafkaconf.Properties{}
	if in.Broker.Kind() != "" {
		newSettings.SetListeners([]kafkaconf.Listener{{Name: "PLAINTEXT", Protocol: "PLAINTEXT", Bound: m.Broker.At, Advertised: m.Broker.At}})
		return newSettings, nil // the flags of such a broker set only its address
	}

	env := in.first.service(in.service).at("environment")
	for _, name := range env.keys() {
		if key := settingOf(name); key != "" && env.at(name).ShortTag() != "!!null" {
			entries, err := kafkaconf.Parse([]byte("key=" + env.at(name).text()))
			if err != nil {
				return nil, fmt.Errorf("%s in %s: %w", name, in.Path, err)
			}
			newSettings[key] = kafkaconf.Collect(entries)["key"]
		}
	}

	words := in.words()
	if in.startScriptTarget(m) != "" {
		text, err := kafkaconf.ReadFile(m.StartScript)
		if err != nil {
			return nil, err
		}
		words = []string{string(text)}
	}
	maps.Copy(newSettings, addedOverrides(words))

	if clients, _, err := newSettings.Listeners(); err != nil || newSettings[kafkaconf.KeyListeners] == "" || clients == nil {
		return nil, fmt.Errorf("%s does not have Kafka's listeners: restore the file; to change to another kind of broker, use %s",
			in.Path, ExchangeScript)
	}
	return newSettings, nil
}

// settingOf returns the Kafka setting that a variable in the override sets, whichever image the variable was written for.
func settingOf(variable string) string {
	if bitnami := imageNamed("bitnami/kafka"); strings.HasPrefix(variable, bitnami.prefix) {
		return bitnami.key(variable)
	}
	return apache.key(variable)
}

var firstOverride = regexp.MustCompile(` ` + overrideFlag + ` '?advertised\.listeners=`)

// addedOverrides returns the --override arguments that applySettings added. They are sorted and follow the user's own, so they begin
// at the last advertised.listeners.
func addedOverrides(words []string) kafkaconf.Properties {
	for i, word := range slices.Backward(words) {
		if i > 0 && words[i-1] == overrideFlag && strings.HasPrefix(word, kafkaconf.KeyAdvertised+"=") {
			return (&invocation{args: words[i-1:]}).overrides()
		}
		if all := firstOverride.FindAllStringIndex(word, -1); all != nil {
			args, _ := shellWords(word[all[len(all)-1][0]:], nil)
			return (&invocation{args: args}).overrides()
		}
	}
	return nil
}

var assignedID = regexp.MustCompile(`(?:-t |--cluster-id[ =]|\b\w*(?i:id)=)"?([\w-]{22})(?:[\s";&]|$)`)

// formattedID returns the id that formatOnce put into the command. It differs from clusterID only if init had --cluster-id.
func (in *Installed) formattedID(clusterID string) string {
	if found := assignedID.FindStringSubmatch(strings.Join(in.words(), " ")); found != nil {
		return found[1]
	}
	return clusterID
}
