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
	"lockstep/internal/sys/shell"
	"lockstep/internal/sys/smallfile"
)

// LoadMigration completes m from the installed file. The caller sets the node's ports, Alias (the machine's name), ClusterID and
// StartScript. The returned Settings are only those that the user's files set explicitly.
func (in *InstalledFile) LoadMigration(ctx context.Context, e Engine, m Migration) (Migration, error) {
	node := in.mainDoc.service(NodeService)
	m.Image = currentImageName(node.get("image").text())

	networks := node.get("networks")
	if !slices.ContainsFunc(networks.keys(), func(name string) bool { return slices.Contains(networks.get(name).get("aliases").texts(), m.Alias) }) {
		m.Alias = ""
	}

	if err := in.loadRelay(&m); err != nil {
		return m, fmt.Errorf("the broker's entrypoint in %s: %w; restore it", in.Path, err)
	}
	if !in.UsesProjectDefinition() {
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
	m.ClusterID = in.clusterIDInCommand(m.ClusterID)
	m.NewSettings, err = in.loadNewSettings(m)
	return m, err
}

func (in *InstalledFile) loadRelay(m *Migration) error {
	if in.Broker.HostNetwork {
		return nil
	}

	s := in.mainDoc.service(in.service)
	for _, item := range s.get("volumes").items() {
		if item.get("target").Value == mountedBinary {
			m.BinaryPath = item.get("source").text()
		}
	}

	addrs, _ := extractFlag(s.get("entrypoint").texts(), "--listen")
	if addrs == nil || m.BinaryPath == "" {
		return errors.New("it does not run lockstep relay")
	}

	m.Listeners = nil
	for _, addr := range addrs {
		host, port, _ := net.SplitHostPort(addr) // after an error port is empty, and Atoi fails
		number, err := strconv.Atoi(port)
		if err != nil {
			return err
		}
		m.Listeners = append(m.Listeners, Listener{Port: number, IsLoopback: host != ""})
	}
	return nil
}

// startScriptTarget returns where the file mounts the patched kafka-server-start.sh, or "".
func (in *InstalledFile) startScriptTarget(m Migration) string {
	for _, item := range in.mainDoc.service(in.service).get("volumes").items() {
		if item.get("source").text() == m.StartScript {
			return item.get("target").text()
		}
	}
	return ""
}

// readImage adds the command and variables of the broker's image. They cannot be read from the container, because its entrypoint is
// the relay and its image may be outdated.
func (in *InstalledFile) readImage(ctx context.Context, e Engine, startScript string) error {
	b := in.Broker
	name := cmp.Or(b.Image, b.Project.Name+"-"+b.Service)

	raw, err := e(ctx, nil, "image", "inspect", "--format", "{{json .Config}}", "--", name)
	if err != nil && (startScript != "" || familyOf(name) == nil && b.Entrypoint == nil) {
		return fmt.Errorf("the broker's start command is not known: %w; pull or build its image first, "+
			"with docker compose --file and only your own files", err)
	}
	if err != nil {
		in.Notes = append(in.Notes, fmt.Sprintf("Docker does not have the image %s, so its start command is assumed from its name. "+
			"Run this again after docker compose pull.", shell.Quote(name)))
		return nil
	}

	var image inspectOutput
	if err := json.Unmarshal(raw, &image.Config); err != nil {
		return fmt.Errorf("read the image %s: %w", name, err)
	}
	image.Config.WorkingDir = cmp.Or(b.WorkingDir, image.Config.WorkingDir)
	b.mergeDockerInfo(image.broker())
	if startScript == "" {
		return nil
	}

	created, err := e(ctx, nil, "create", "--entrypoint", "true", "--", name)
	if err != nil {
		return err
	}
	id := strings.TrimSpace(string(created))

	text, readErr := e.readFile(ctx, id, startScript)
	b.docker.startScript = startScript
	b.docker.startScriptText = string(text)

	_, err = e(context.WithoutCancel(ctx), nil, "rm", "--volumes", id)
	if readErr != nil && b.knownFamily() == nil && b.invocation() == nil {
		return fmt.Errorf("the image %s: %w; correct the target of kafka-server-start.sh in %s", name, readErr, in.Path)
	}
	return err
}

// declaredSettings is like Settings, but does not guess the content of files inside the image.
func (b *Broker) declaredSettings() (kafkaconf.Properties, error) {
	invocation := b.invocation()
	if b.Kind() != "" || b.knownFamily() != nil && !b.needsPatchedScript() && (invocation == nil || !invocation.isDirect) {
		return b.Settings()
	}
	if invocation == nil {
		return b.userSettings()
	}

	settings := kafkaconf.Properties{}
	mounted, _ := b.readSettings(b.absPath(invocation.propertiesFile())) // the file may exist only in the image
	maps.Copy(settings, mounted)
	maps.Copy(settings, invocation.overrides())
	return settings, nil
}

func (in *InstalledFile) commandLine() []string {
	s := in.mainDoc.service(in.service)
	return slices.Concat(s.get("entrypoint").texts(), s.get("command").texts())
}

// loadNewSettings returns the settings that the file gives the broker, as variables, as arguments or in the patched start script.
func (in *InstalledFile) loadNewSettings(m Migration) (kafkaconf.Properties, error) {
	newSettings := kafkaconf.Properties{}
	if in.Broker.Kind() != "" {
		newSettings.SetListeners([]kafkaconf.Listener{{Name: "PLAINTEXT", Protocol: "PLAINTEXT", Bound: m.Broker.Address, Advertised: m.Broker.Address}})
		return newSettings, nil // the flags of such a broker set only its address
	}

	env := in.mainDoc.service(in.service).get("environment")
	for _, name := range env.keys() {
		if key := settingOf(name); key != "" && env.get(name).ShortTag() != "!!null" {
			entries, err := kafkaconf.Parse([]byte("key=" + env.get(name).text()))
			if err != nil {
				return nil, fmt.Errorf("%s in %s: %w", name, in.Path, err)
			}
			newSettings[key] = kafkaconf.Collect(entries)["key"]
		}
	}

	words := in.commandLine()
	if in.startScriptTarget(m) != "" {
		text, err := smallfile.Read(m.StartScript)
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
	if bitnami := familyOf("bitnami/kafka"); strings.HasPrefix(variable, bitnami.prefix) {
		return bitnami.settingFor(variable)
	}
	return apache.settingFor(variable)
}

var firstOverride = regexp.MustCompile(` ` + overrideFlag + ` '?advertised\.listeners=`)

// addedOverrides returns the --override arguments that applySettings added. They follow the user's own arguments, and are sorted by key.
// The first key is advertised.listeners, so they begin at its last occurrence.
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

// clusterIDInCommand returns the id that makeFormatRepeatable inserted. It differs from clusterID only if init was given --cluster-id.
func (in *InstalledFile) clusterIDInCommand(clusterID string) string {
	if found := assignedID.FindStringSubmatch(strings.Join(in.commandLine(), " ")); found != nil {
		return found[1]
	}
	return clusterID
}
