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

	"lockstep/internal/sys/shell"
	"lockstep/internal/sys/smallfile"
)

// InstalledFile is the Compose file that move.sh installed, together with the current state of its project. The file records all decisions
// of the migration, so it can be updated without the folders that lockstep init wrote.
type InstalledFile struct {
	Path   string
	Broker *Broker // the broker as the user's own Compose files define it
	Notes  []string

	mainDoc          document
	exchangeDoc      *document // the document that exchange.sh appends; nil until it has run
	oldContainerLine []byte    // the line that starts with oldContainerMark
	service          string    // the name of the broker's service in the file
	isFromCopy       bool      // the project's file is missing, so the copy at OverrideCopyPath was read
}

var (
	migratedLine     = regexp.MustCompile(`(?m)^ *` + migratedVariable + `:`)
	oldContainerLine = regexp.MustCompile(`(?m)^` + oldContainerMark + `.*\n`)
)

// ReadInstalled reads the migrated project in the current directory. service is the broker's new service name, or empty.
func ReadInstalled(ctx context.Context, e Engine, config, service string) (*InstalledFile, error) {
	dir, err := os.Getwd()
	if err != nil {
		return nil, err
	}

	in := &InstalledFile{Path: filepath.Join(dir, explicitOverrideFile), isFromCopy: true}
	source := OverrideCopyPath(config)
	for _, name := range append([]string{explicitOverrideFile}, cli.DefaultOverrideFileNames...) {
		raw, err := smallfile.Read(name)
		if errors.Is(err, os.ErrPermission) {
			return nil, fmt.Errorf("%w: run this as the user who runs docker compose", err)
		}
		if migratedLine.Match(raw) {
			in.Path = filepath.Join(dir, name)
			in.isFromCopy = false
			source = in.Path
			break
		}
	}

	raw, err := smallfile.Read(source)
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
	if err == nil && in.isFromCopy {
		err = in.chooseRestorePath()
	}
	return in, err
}

func (in *InstalledFile) parse(raw []byte) (err error) {
	in.oldContainerLine = oldContainerLine.Find(raw)
	first, second, exchanged := bytes.Cut(oldContainerLine.ReplaceAll(raw, nil), []byte("\n"+exchangeMark+"\n"))
	if in.mainDoc, err = parseDocument(first); err != nil {
		return err
	}

	if exchanged {
		in.exchangeDoc = new(document)
		if *in.exchangeDoc, err = parseDocument(second); err != nil {
			return err
		}
	}

	services := in.mainDoc.get("services")
	for _, name := range services.keys() {
		if services.get(name).get("environment").has(migratedVariable) {
			in.service = name
		}
	}
	if in.service == "" || !services.has(NodeService) {
		return errors.New("the broker's or the node's service is missing: restore the file")
	}
	return nil
}

// isStandalone reports whether the broker was migrated from docker run, in which case the file defines its whole service.
func (in *InstalledFile) isStandalone() bool {
	return in.mainDoc.has("name") && in.mainDoc.service(in.service).has("image")
}

// UsesProjectDefinition reports whether the user's own Compose files still define the broker's image and command.
func (in *InstalledFile) UsesProjectDefinition() bool {
	return in.exchangeDoc == nil && !in.isStandalone()
}

func (in *InstalledFile) readStandalone(ctx context.Context, file string) error {
	p := &Project{files: []string{file}}
	if err := p.load(ctx, cli.WithOsEnv, cli.WithEnvFiles(), withDotEnv); err != nil {
		return err
	}

	in.Broker = fromService(p.model, p.model.Services[in.service])
	in.Broker.Project = &Project{Name: p.Name, Dir: filepath.Dir(in.Path)}
	delete(in.Broker.Networks, privateNetwork)
	return nil
}

func (in *InstalledFile) readProject(ctx context.Context, e Engine, service string) error {
	containers, err := e.containers(ctx, "label="+labelProject, notOneOff)
	if err != nil {
		return fmt.Errorf("%w: run this as a user who may run docker", err)
	}

	p, err := in.findProject(ctx, containers)
	if err != nil {
		return err
	}
	s, found := p.model.Services[service]
	if !found {
		return fmt.Errorf("%s has no service %q: name the broker's service with --service, or the project's files in %s",
			shell.Quote(p.files...), service, consts.ComposeFilePath)
	}
	if _, taken := p.model.Services[NodeService]; taken {
		return fmt.Errorf("the project has a service %q, and the node needs that name: rename it", NodeService)
	}

	b := fromService(p.model, s)
	b.ComposeFiles = p.files
	b.Project = p
	in.Broker = b
	if b.HostNetwork != (in.mainDoc.service(NodeService).get("network_mode").Value == "host") {
		return fmt.Errorf("the network_mode of the service %q has changed, and the nodes' addresses depend on it: "+
			"restore the previous value", service)
	}

	for _, c := range containers {
		if labels := c.docker.labels; labels[labelProject] == p.Name && labels[labelService] == service {
			if err := in.checkContainer(c); err != nil {
				return err
			}
		}
	}
	return nil
}

// findProject loads the project from the user's own files, without the installed file.
func (in *InstalledFile) findProject(ctx context.Context, containers []*Broker) (*Project, error) {
	dir := filepath.Dir(in.Path)
	files, _ := defaultFiles(dir, true)
	listed := slices.Contains(files, in.Path)
	isExcluded := func(file string) bool { return file == in.Path || isMissing(file) }
	files = userFiles(dir, in.Path)

	// Other projects may run from the same files.
	if i := slices.IndexFunc(containers, func(c *Broker) bool { return slices.Contains(c.ComposeFiles, in.Path) }); i >= 0 {
		name := containers[i].docker.labels[labelProject]
		containers = slices.DeleteFunc(slices.Clone(containers), func(c *Broker) bool { return c.docker.labels[labelProject] != name })
	}

	var members []*Broker
	for _, c := range containers {
		ours := slices.Contains(c.ComposeFiles, in.Path) || len(files) > 0 && slices.Contains(c.ComposeFiles, files[0])
		c.ComposeFiles = slices.DeleteFunc(c.ComposeFiles, isExcluded)
		if ours && len(c.ComposeFiles) > 0 && os.Getenv(consts.ComposeFilePath) == "" {
			members = append(members, c)
		}
	}
	if members != nil && !(listed && slices.Contains(files, members[0].ComposeFiles[0])) {
		files = members[0].ComposeFiles
	}

	unknown := fmt.Errorf("the project's files are not known: name them in %s, as in %[1]s=a.yaml:b.yaml lockstep init update", consts.ComposeFilePath)
	if len(files) == 0 {
		return nil, unknown
	}

	p, err := findProject(ctx, files[0], in.Path, members)
	if err == nil && members == nil && !listed && !in.isFromCopy && p.loadsOverride() {
		return nil, unknown // the override does not have a default name, so the project must be run with --file
	}
	return p, err
}

// checkContainer returns an error if the broker's next container would not have the records of its current container.
func (in *InstalledFile) checkContainer(c *Broker) error {
	if !c.IsMigrated() {
		return in.checkBypass(c)
	}

	exchanged := slices.ContainsFunc(c.Mounts, func(m Mount) bool { return strings.HasSuffix(m.Source, "_lockstep-"+brokerVolume) })
	if exchanged && in.isFromCopy && in.exchangeDoc == nil {
		return fmt.Errorf("the override's copy is from before the exchange: "+
			"append %s of the node's folder to %s next to the node's configuration", ExchangeFile, OverrideFile)
	}
	return nil
}

const bypassAdvice = "the broker has run without the override, on storage that the override does not mount. " +
	"Its next container would lack what clients wrote meanwhile, so nothing is changed: follow docs/start/compose.md#if-the-update-refuses"

// checkBypass checks a broker container that was created without the installed file, so that its clients bypass the node.
func (in *InstalledFile) checkBypass(c *Broker) error {
	otherStorage := in.exchangeDoc != nil || strings.Contains(in.Broker.family().logDir, "HOSTNAME") && in.Broker.Hostname == "" && c.Env["KAFKA_LOG_DIRS"] == ""
	for _, m := range in.dataMounts() {
		otherStorage = otherStorage || !slices.ContainsFunc(c.Mounts, func(has Mount) bool { return has.Source == m.Source })
	}
	if otherStorage {
		return errors.New(bypassAdvice)
	}

	in.Notes = append(in.Notes, "The broker runs without the override, so clients bypass the node. After docker compose up, "+
		"lockstep saved lists what they wrote.")
	return nil
}

// dataMounts returns the mounts that the migration added to preserve the records. Volumes have their Docker names.
func (in *InstalledFile) dataMounts() (all []Mount) {
	for _, item := range in.mainDoc.service(in.service).get("volumes").items() {
		if source := item.get("source").text(); strings.Contains(source, "lockstep-records") {
			name := in.mainDoc.get("volumes").get(source).get("name").text()
			all = append(all, Mount{Source: cmp.Or(name, source), Target: item.get("target").text()})
		}
	}
	return all
}

// checkProject rejects a project other than the migrated one, because the file would start a node with an empty data_dir there.
func (in *InstalledFile) checkProject(ctx context.Context, e Engine) error {
	name := in.Broker.Project.Name
	if _, err := e(ctx, nil, "volume", "inspect", name+"_"+nodeVolume); err != nil {
		return fmt.Errorf("the project %q has no node: %w; run this in the project that was migrated, with its %s",
			name, err, consts.ComposeProjectName)
	}
	return nil
}

// chooseRestorePath sets the path to which the override is restored from its copy.
func (in *InstalledFile) chooseRestorePath() error {
	in.Path = in.Broker.InstallPath()
	if _, err := os.Lstat(in.Path); err == nil {
		return fmt.Errorf("the override cannot be restored, because %s exists: run this in that file's folder, or move it away", in.Path)
	}
	return nil
}

// Register adds the installed file to COMPOSE_FILE in .env if needed, and to git's exclude list. It returns a report of the changes.
func (in *InstalledFile) Register(ctx context.Context) (string, error) {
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
