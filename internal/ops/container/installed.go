package container

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/consts"

	"lockstep/internal/ops/kafkaconf"
)

// Installed is the Compose file that move.sh installed, together with the current state of its project. The file records all decisions
// of the migration, so it can be updated without the folders that lockstep init wrote.
type Installed struct {
	Path   string
	Broker *Broker // as the user's own Compose files define it
	Notes  []string

	first       document
	exchange    *document // the document that exchange.sh appends; nil until it has run
	runMarkLine []byte    // the line that starts with runMark
	service     string    // the name of the broker's service in the file
	restored    bool      // the project's file is missing, so the copy at OverrideCopyPath was read
}

var (
	migratedLine = regexp.MustCompile(`(?m)^ *` + migratedMark + `:`)
	runLine      = regexp.MustCompile(`(?m)^` + runMark + `.*\n`)
)

// ReadInstalled reads the migrated project in the current directory. service is the broker's new service name, or empty.
func ReadInstalled(ctx context.Context, e Engine, config, service string) (*Installed, error) {
	dir, err := os.Getwd()
	if err != nil {
		return nil, err
	}

	in := &Installed{Path: filepath.Join(dir, explicitOverrideFile), restored: true}
	source := OverrideCopyPath(config)
	for _, name := range append([]string{explicitOverrideFile}, cli.DefaultOverrideFileNames...) {
		raw, err := kafkaconf.ReadFile(name)
		if errors.Is(err, os.ErrPermission) {
			return nil, fmt.Errorf("%w: run this as the user who runs docker compose", err)
		}
		if migratedLine.Match(raw) {
			in.Path = filepath.Join(dir, name)
			in.restored = false
			source = in.Path
			break
		}
	}

	raw, err := kafkaconf.ReadFile(source)
	if err != nil {
		return nil, fmt.Errorf("%s has no Compose file of %s, and the copy of that file cannot be read: %w; "+
			"run this in the project of the first machine", dir, MoveScript, err)
	}
	if err := in.parse(raw); err != nil {
		return nil, fmt.Errorf("%s: %w", source, err)
	}

	if in.isStandalone() {
		err = in.readStandalone(ctx, source)
	} else {
		err = in.readProject(ctx, e, cmp.Or(service, in.service))
	}
	if err == nil {
		err = in.checkProject(ctx, e)
	}
	if err == nil && in.restored {
		err = in.chooseRestorePath()
	}
	return in, err
}

func (in *Installed) parse(raw []byte) (err error) {
	in.runMarkLine = runLine.Find(raw)
	first, second, exchanged := bytes.Cut(runLine.ReplaceAll(raw, nil), []byte("\n"+exchangeMark+"\n"))
	if in.first, err = parseDocument(first); err != nil {
		return err
	}

	if exchanged {
		in.exchange = new(document)
		if *in.exchange, err = parseDocument(second); err != nil {
			return err
		}
	}

	services := in.first.at("services")
	for _, name := range services.keys() {
		if services.at(name).at("environment").has(migratedMark) {
			in.service = name
		}
	}
	if in.service == "" || !services.has(NodeService) {
		return errors.New("the broker's or the node's service is missing: restore the file")
	}
	return nil
}

// isStandalone reports whether the broker was migrated from docker run, in which case the file defines its whole service.
func (in *Installed) isStandalone() bool {
	return in.first.has("name") && in.first.service(in.service).has("image")
}

// FollowsProject reports whether the user's own Compose files still define the broker's image and command.
func (in *Installed) FollowsProject() bool { return in.exchange == nil && !in.isStandalone() }

func (in *Installed) readStandalone(ctx context.Context, file string) error {
	p := &Project{files: []string{file}}
	if err := p.load(ctx, cli.WithOsEnv, cli.WithEnvFiles(), cli.WithDotEnv); err != nil {
		return err
	}

	in.Broker = fromService(p.model, p.model.Services[in.service])
	in.Broker.Project = &Project{Name: p.Name, Dir: filepath.Dir(in.Path)}
	delete(in.Broker.Networks, privateNetwork)
	return nil
}

func (in *Installed) readProject(ctx context.Context, e Engine, service string) error {
	started, err := e.containers(ctx, "label="+labelProject, notOneOff)
	if err != nil {
		return fmt.Errorf("%w: run this as a user who may run docker", err)
	}

	p, err := in.findProject(ctx, started)
	if err != nil {
		return err
	}
	s, found := p.model.Services[service]
	if !found {
		return fmt.Errorf("%s has no service %q: name the broker's service with --service, or the project's files in %s",
			Command(p.files...), service, consts.ComposeFilePath)
	}
	if _, taken := p.model.Services[NodeService]; taken {
		return fmt.Errorf("the project has a service %q, and the node needs that name: rename it", NodeService)
	}

	b := fromService(p.model, s)
	b.Files = p.files
	b.Project = p
	in.Broker = b
	if b.HostNetwork != (in.first.service(NodeService).at("network_mode").Value == "host") {
		return fmt.Errorf("the network_mode of the service %q has changed, and the nodes' addresses depend on it: "+
			"restore the previous value", service)
	}

	for _, c := range started {
		if labels := c.running.labels; labels[labelProject] == p.Name && labels[labelService] == service {
			if err := in.checkContainer(c); err != nil {
				return err
			}
		}
	}
	return nil
}

// findProject loads the project from the user's own files, without the installed file.
func (in *Installed) findProject(ctx context.Context, started []*Broker) (*Project, error) {
	dir := filepath.Dir(in.Path)
	files, _ := defaultFiles(dir, true)
	listed := slices.Contains(files, in.Path)
	isExcluded := func(file string) bool { return file == in.Path || missing(file) }
	files = userFiles(dir, in.Path)

	// Other projects may run from the same files.
	if i := slices.IndexFunc(started, func(c *Broker) bool { return slices.Contains(c.Files, in.Path) }); i >= 0 {
		name := started[i].running.labels[labelProject]
		started = slices.DeleteFunc(slices.Clone(started), func(c *Broker) bool { return c.running.labels[labelProject] != name })
	}

	var own []*Broker
	for _, c := range started {
		ours := slices.Contains(c.Files, in.Path) || len(files) > 0 && slices.Contains(c.Files, files[0])
		c.Files = slices.DeleteFunc(c.Files, isExcluded)
		if ours && len(c.Files) > 0 && os.Getenv(consts.ComposeFilePath) == "" {
			own = append(own, c)
		}
	}
	if own != nil && !(listed && slices.Contains(files, own[0].Files[0])) {
		files = own[0].Files
	}

	unknown := fmt.Errorf("the project's files are not known: name them in %s, as in %[1]s=a.yaml:b.yaml lockstep init update", consts.ComposeFilePath)
	if len(files) == 0 {
		return nil, unknown
	}

	p, err := findProject(ctx, files[0], in.Path, own)
	if err == nil && own == nil && !listed && !in.restored && p.loadsOverride() {
		return nil, unknown // the override does not have a default name, so the project must be run with --file
	}
	return p, err
}

// checkContainer returns an error if the broker's next container would not have the records of its current container.
func (in *Installed) checkContainer(c *Broker) error {
	if !c.IsMigrated() {
		return in.checkBypass(c)
	}

	exchanged := slices.ContainsFunc(c.Mounts, func(m Mount) bool { return strings.HasSuffix(m.Source, "_lockstep-"+brokerVolume) })
	if exchanged && in.restored && in.exchange == nil {
		return fmt.Errorf("the override's copy is from before the exchange: "+
			"append %s of the node's folder to %s next to the node's configuration", ExchangeFile, OverrideFile)
	}
	return nil
}

const bypassAdvice = "the broker has run without the override, and on other storage than the override mounts. " +
	"Its next container would lack what clients wrote meanwhile, so nothing is changed: follow docs/start/compose.md#if-the-update-refuses"

// checkBypass checks a broker container that was created without the installed file, so that its clients bypass the node.
func (in *Installed) checkBypass(c *Broker) error {
	otherStorage := in.exchange != nil || strings.Contains(in.Broker.image().logDir, "HOSTNAME") && in.Broker.Hostname == "" && c.Env["KAFKA_LOG_DIRS"] == ""
	for _, m := range in.recordMounts() {
		otherStorage = otherStorage || !slices.ContainsFunc(c.Mounts, func(has Mount) bool { return has.Source == m.Source })
	}
	if otherStorage {
		return errors.New(bypassAdvice)
	}

	in.Notes = append(in.Notes, "The broker runs without the override, so clients bypass the node. After docker compose up, "+
		"lockstep saved lists what they wrote.")
	return nil
}

// recordMounts returns the mounts that the migration added to preserve the records. Volumes have their Docker names.
func (in *Installed) recordMounts() (all []Mount) {
	for _, item := range in.first.service(in.service).at("volumes").items() {
		if source := item.at("source").text(); strings.Contains(source, "lockstep-records") {
			name := in.first.at("volumes").at(source).at("name").text()
			all = append(all, Mount{Source: cmp.Or(name, source), Target: item.at("target").text()})
		}
	}
	return all
}

// checkProject rejects a project other than the migrated one, because the file would start a node with an empty data_dir there.
func (in *Installed) checkProject(ctx context.Context, e Engine) error {
	name := in.Broker.Project.Name
	if _, err := e(ctx, nil, "volume", "inspect", name+"_"+nodeVolume); err != nil {
		return fmt.Errorf("the project %q has no node: %w; run this in the project that was migrated, with its %s",
			name, err, consts.ComposeProjectName)
	}
	return nil
}

// chooseRestorePath sets the path to which the override is restored from its copy.
func (in *Installed) chooseRestorePath() error {
	in.Path = in.Broker.InstallPath()
	if _, err := os.Lstat(in.Path); err == nil {
		return fmt.Errorf("%s is in the override's place: run this command in that file's folder, or move the file away", in.Path)
	}
	return nil
}

// Register adds the installed file to COMPOSE_FILE in .env if needed, and to git's exclude list. It returns a report of the changes.
func (in *Installed) Register(ctx context.Context) (string, error) {
	p := in.Broker.Project
	files, _ := defaultFiles(p.Dir, true)

	var envLine string
	if overrideAdvice := in.Broker.overrideAdvice(in.Path); overrideAdvice != "" {
		in.Notes = append(in.Notes, overrideAdvice)
	} else if !slices.Equal(distinct(files...), distinct(append([]string{in.Path}, p.files...)...)) {
		envLine = p.envLine(in.Path)
	}

	cmd := exec.CommandContext(ctx, "sh", "-euc", registerScript(in.Path, envLine))
	cmd.Dir = p.Dir
	output, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s is written, but Compose may not read it: %s: %w; fix this error, and run this again",
			in.Path, bytes.TrimSpace(output), err)
	}
	return string(output), nil
}
