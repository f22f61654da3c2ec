package container

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/consts"
	"github.com/compose-spec/compose-go/v2/errdefs"
	"github.com/compose-spec/compose-go/v2/types"

	"lockstep/internal/ops/kafkaconf"
	"lockstep/internal/sys/smallfile"
)

// Project is the Compose project of a broker, as the user runs it.
type Project struct {
	Name string
	// Dir is the directory in which the user runs docker compose.
	Dir string
	// EngineErr is the error from querying Docker, if any.
	EngineErr error
	// HidesClients is true if a container cannot see the address of a client that connects to a published port.
	HidesClients bool

	files []string
	// needsNoFlags is true if a plain docker compose finds the project in Dir. Otherwise it needs flags, and --file for each file.
	needsNoFlags bool
	flags        []string
	model        *types.Project // nil for a container started with docker run
}

// findProject returns the Compose project that includes file, and leaves out the file named by excluded. The labels of the containers show
// how the project was started. They must match exactly: another name or directory would be another project, with empty volumes.
func findProject(ctx context.Context, file, excluded string, containers []*Broker) (*Project, error) {
	var names []string
	for _, c := range containers {
		names = append(names, c.docker.labels[labelProject])
	}
	names = distinct(names...)
	for _, dir := range candidateDirs(file) {
		p, err := defaultProject(ctx, dir, file, excluded)
		if err != nil && names == nil {
			return nil, err
		}
		if p != nil && (names == nil || slices.ContainsFunc(containers, p.hasContainer)) {
			return p, nil
		}
	}
	p := &Project{Dir: filepath.Dir(file), files: []string{file}}
	base := filepath.Dir(file)
	var envFiles []string
	switch {
	case len(names) > 1:
		return nil, fmt.Errorf("the projects %s were all started from this file: choose one with %s",
			strings.Join(names, " and "), consts.ComposeProjectName)
	case len(names) == 1:
		// A container that was started later may have more files.
		c := slices.MaxFunc(containers, func(a, b *Broker) int { return cmp.Compare(len(a.ComposeFiles), len(b.ComposeFiles)) })
		p.Name = names[0]
		p.files = c.ComposeFiles
		base = cmp.Or(c.docker.labels[labelDir], base)
		envFiles = distinct(strings.Split(c.docker.labels[labelEnvFiles], ",")...)
	}
	if base != filepath.Dir(p.files[0]) {
		p.flags = []string{"--project-directory", base}
	}
	for _, envFile := range envFiles {
		p.flags = append(p.flags, "--env-file", envFile)
	}
	return p, p.load(ctx, cli.WithWorkingDirectory(base), cli.WithOsEnv, cli.WithEnvFiles(envFiles...), withDotEnv, cli.WithName(p.Name))
}

// hasContainer reports whether c belongs to this project, and was started only from the project's files.
func (p *Project) hasContainer(c *Broker) bool {
	return c.docker.labels[labelProject] == p.Name && !slices.ContainsFunc(c.ComposeFiles, func(file string) bool { return !slices.Contains(p.files, file) })
}

// candidateDirs returns the directories from which docker compose may be run for file. A parent's .env may list it in COMPOSE_FILE.
func candidateDirs(file string) (dirs []string) {
	fileDir := filepath.Dir(file)
	if here, err := os.Getwd(); err == nil && here != fileDir {
		dirs = append(dirs, here)
	}
	for dir := fileDir; dir != filepath.Dir(dir); {
		dir = filepath.Dir(dir)
		if _, err := os.Stat(filepath.Join(dir, ".env")); err == nil {
			dirs = append(dirs, dir)
		}
	}
	return append(dirs, fileDir)
}

// defaultFiles returns the Compose files and variables that apply in dir. Without byName, only the files in COMPOSE_FILE count.
func defaultFiles(dir string, byName bool) (files []string, env types.Mapping) {
	envFiles := kafkaconf.Split(os.Getenv("COMPOSE_ENV_FILES"), ",")
	o, err := cli.NewProjectOptions(nil, cli.WithWorkingDirectory(dir), cli.WithOsEnv, cli.WithEnvFiles(envFiles...), withDotEnv)
	if err != nil { // Project.load reads .env again, and reports the error
		return nil, nil
	}

	files = listedFiles(dir, o.Environment)
	if files == nil && byName && cli.WithDefaultConfigPath(o) == nil {
		files = o.ConfigPaths
	}
	return files, o.Environment
}

// listedFiles returns the files in COMPOSE_FILE.
func listedFiles(dir string, env types.Mapping) (files []string) {
	for _, name := range kafkaconf.Split(env[consts.ComposeFilePath], separator(env)) {
		if !filepath.IsAbs(name) {
			name = filepath.Join(dir, name)
		}
		files = append(files, filepath.Clean(name))
	}
	return files
}

// defaultProject returns the project that docker compose finds in dir without flags, or nil if that project does not include file.
func defaultProject(ctx context.Context, dir, file, excluded string) (*Project, error) {
	files, env := defaultFiles(dir, dir == filepath.Dir(file))
	if excluded != "" && files != nil {
		files = userFiles(dir, excluded)
	}
	p := &Project{Dir: dir, needsNoFlags: true, files: files}
	if !slices.Contains(p.files, file) {
		return nil, nil //nolint:nilnil // no project is not an error
	}
	// Compose reads the .env of the current directory, and then the .env next to the first file.
	if err := p.load(ctx, cli.WithEnv(env.Values()), cli.WithEnvFiles(), withDotEnv); err != nil {
		return nil, err
	}
	return p, nil
}

func separator(env types.Mapping) string { return cmp.Or(env[consts.ComposePathSeparator], ":") }

// withDotEnv is cli.WithDotEnv for files that are not too large.
func withDotEnv(o *cli.ProjectOptions) error {
	if err := smallfile.Check(o.EnvFiles...); err != nil {
		return err
	}
	return cli.WithDotEnv(o)
}

// loadModel checks the size of the project's files, of those that they refer to, and of the services' env_file,
// before Compose's library reads them whole.
func loadModel(ctx context.Context, o *cli.ProjectOptions) (*types.Project, error) {
	if err := smallfile.Check(o.ConfigPaths...); err != nil {
		return nil, err
	}
	dir, err := o.GetWorkingDir()
	if err != nil {
		return nil, err
	}
	if err := cli.WithLoadOptions(limitReferences(dir, o.ConfigPaths))(o); err != nil {
		return nil, err
	}
	model, err := o.LoadProject(ctx)
	if err != nil {
		return nil, err
	}

	for _, s := range model.Services {
		for _, file := range s.EnvFiles {
			if err := smallfile.Check(file.Path); err != nil {
				return nil, err
			}
		}
	}
	return model.WithServicesEnvironmentResolved(false)
}

func (p *Project) load(ctx context.Context, options ...cli.ProjectOptionsFn) error {
	o, err := cli.NewProjectOptions(p.files, append(options, cli.WithProfiles([]string{"*"}), cli.WithoutEnvironmentResolution)...)
	if err == nil {
		p.model, err = loadModel(ctx, o)
	}
	if errors.Is(err, errdefs.ErrInvalid) && len(p.files) == 1 {
		err = fmt.Errorf("%w; if the project has several files, name them all, as in %s=a.yaml:b.yaml", err, consts.ComposeFilePath)
	}
	if err != nil {
		return fmt.Errorf("load the Compose project: %w", err)
	}
	p.Name = p.model.Name
	return nil
}

func (p *Project) services() (all []types.ServiceConfig) {
	if p == nil || p.model == nil {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(p.model.Services)) {
		all = append(all, p.model.Services[name])
	}
	return all
}

// setsVariable reports whether .env or the shell sets a variable. Compose then uses that value if the file gives none.
func (p *Project) setsVariable(variable string) bool {
	return p.model != nil && p.model.Environment[variable] != ""
}

// createsNetwork reports whether the network belongs to the project, as opposed to being external.
func (p *Project) createsNetwork(network string) bool {
	return p.model != nil && !bool(p.model.Networks[network].External)
}

// loadsOverride reports whether docker compose would automatically load an override file next to the project's file.
func (p *Project) loadsOverride() bool {
	return p.needsNoFlags && len(p.files) == 1 && !p.setsVariable(consts.ComposeFilePath)
}

// ServicePublishing returns the service that publishes a TCP port of the machine, or "" if none does.
func (b *Broker) ServicePublishing(port int) string {
	has := func(p Port) bool {
		from, to, _ := strings.Cut(p.Published, "-")
		low, _ := strconv.Atoi(from) // 0 if Docker chooses the port
		high, _ := strconv.Atoi(cmp.Or(to, from))
		return p.TargetsTCP(p.Target) && low <= port && port <= high
	}
	if slices.ContainsFunc(b.Ports, has) {
		return b.Service
	}
	for _, s := range b.Project.services() {
		if slices.ContainsFunc(servicePorts(s), has) {
			return s.Name
		}
	}
	return ""
}

// MentionsHost reports whether host appears in any service's command or environment, other than in advertised listeners.
func (b *Broker) MentionsHost(host string) bool {
	for _, s := range b.Project.services() {
		words := slices.Concat(s.Command, s.Entrypoint, s.ExtraHosts.AsList("="))
		for name, value := range s.Environment {
			if value != nil && (s.Name != b.Service || !strings.Contains(name, "ADVERTISED")) {
				words = append(words, *value)
			}
		}
		if strings.Contains(strings.ToLower(strings.Join(words, " ")), host) {
			return true
		}
	}
	return false
}

// CheckOtherServices rejects a project whose applications could not reach other machines. It returns notes on the other services.
func (b *Broker) CheckOtherServices(settings kafkaconf.Properties) (notes []string, err error) {
	model := b.Project.model
	if model == nil {
		return []string{"The broker's Compose file keeps its variables, mounts, networks, hosts, health check, memory limit, ulimits and logging. Add any other option of docker run to it."}, nil
	}
	allInternal := func(networks map[string]*types.ServiceNetworkConfig) bool {
		return len(networks) > 0 && !slices.ContainsFunc(slices.Collect(maps.Keys(networks)), func(name string) bool { return !model.Networks[name].Internal })
	}
	broker := model.Services[b.Service]
	if allInternal(broker.Networks) {
		return nil, fmt.Errorf("all networks of the service %q are internal, so neither the node nor the applications would reach the "+
			"other machines: remove internal: true from a network that they share", b.Service)
	}
	for _, s := range b.Project.services() {
		_, needed := broker.DependsOn[s.Name]
		if _, dependsOnBroker := s.DependsOn[b.Service]; dependsOnBroker && allInternal(s.Networks) {
			notes = append(notes, fmt.Sprintf("The service %q has only internal networks, and a client must reach all machines. Give it another network before the other nodes join.", s.Name))
		}
		if s.NetworkMode == types.NetworkModeServicePrefix+b.Service {
			notes = append(notes, fmt.Sprintf("The service %q shares the broker's network namespace. "+
				"Start it again after the migration, with docker compose up --detach.", s.Name))
		}
		names := []string{s.Name, s.ContainerName, s.Hostname}
		hasMetadata := slices.ContainsFunc(metadataHosts(settings), func(host string) bool { return host != "" && slices.Contains(names, host) })
		hasVolume := slices.ContainsFunc(s.Volumes, func(v types.ServiceVolumeConfig) bool { return v.Source != "" && !v.ReadOnly })
		if hasMetadata && !hasVolume {
			notes = append(notes, fmt.Sprintf("The service %q has the broker's metadata on no named volume. After docker compose down "+
				"the broker would not start: replace the broker with exchange.sh before you run that command.", s.Name))
		}
		if needed && !hasRestartPolicy(s) && broker.DependsOn[s.Name].Condition != types.ServiceConditionCompletedSuccessfully {
			notes = append(notes, fmt.Sprintf("The broker needs the service %q, which has no restart policy. "+
				"After a reboot the broker waits until you start that service.", s.Name))
		}
	}
	return notes, nil
}
