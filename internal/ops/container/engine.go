package container

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"lockstep/internal/ops/kafkaconf"
)

// Engine runs a docker command (the container engine's CLI), and returns its output.
type Engine func(ctx context.Context, stdin io.Reader, args ...string) ([]byte, error)

const (
	engineTimeout = 2 * time.Minute
	dialTimeout   = 3 * time.Second
	// maxOutput bounds a command's output. Settings files and keystores are far smaller.
	maxOutput = 64 << 20
)

// Docker is the Engine that runs this machine's docker command.
func Docker(ctx context.Context, stdin io.Reader, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, engineTimeout)
	defer cancel()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, "docker", args...)
	cmd.Stdin = stdin
	cmd.Stderr = &stderr
	pipe, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return nil, err
	}
	out, err := io.ReadAll(io.LimitReader(pipe, maxOutput))
	if len(out) == maxOutput {
		cancel()
	}
	if err = errors.Join(err, cmd.Wait()); err != nil {
		return nil, fmt.Errorf("docker %s: %s (%w)", args[0], strings.Join(strings.Fields(stderr.String()), " "), err)
	}
	return out, nil
}

// containers returns the running and stopped containers that match the docker ps filters.
func (e Engine) containers(ctx context.Context, filters ...string) ([]*Broker, error) {
	args := []string{"ps", "--all", "--quiet"}
	for _, filter := range filters {
		args = append(args, "--filter", filter)
	}
	ids, err := e(ctx, nil, args...)
	if err != nil || len(bytes.TrimSpace(ids)) == 0 {
		return nil, err
	}
	raw, err := e(ctx, nil, append([]string{"inspect", "--type", "container"}, strings.Fields(string(ids))...)...)
	if err != nil {
		return nil, err
	}
	return readInspect(raw)
}

// hidingEngine matches the line that docker info prints for rootless Docker, for rootless Podman, and for Docker Desktop.
var hidingEngine = regexp.MustCompile(`(?m)^\s*(rootless|rootless: true|Operating System: Docker Desktop.*)\s*$`)

// hidesClients reports whether the engine is known to pass published ports on from an address of its own.
func (e Engine) hidesClients(ctx context.Context) bool {
	info, _ := e(ctx, nil, "info") // the engine has just listed its containers
	return hidingEngine.Match(info)
}

func (e Engine) readFile(ctx context.Context, id, file string) ([]byte, error) {
	raw, err := e(ctx, nil, "cp", "--follow-link", id+":"+file, "-")
	if err != nil {
		return nil, fmt.Errorf("%w: %w", fs.ErrNotExist, err)
	}
	archive := tar.NewReader(bytes.NewReader(raw))
	if header, err := archive.Next(); err != nil || header.Typeflag != tar.TypeReg {
		return nil, fmt.Errorf("%s in the container is not a file", file)
	}
	return io.ReadAll(archive)
}

// dockerInfo is what Docker reports about a broker's container, beyond the Compose file.
type dockerInfo struct {
	pid                  int
	id                   string
	Entrypoint, Command  []string
	hostname             string
	labels               map[string]string
	autoRemove           bool
	extraHosts           []string
	options, healthCheck map[string]any
	// zooKeeperSettings are those of a ZooKeeper in the same container.
	zooKeeperSettings kafkaconf.Properties
	addresses         []string
	readFile          func(file string) ([]byte, error) // nil without an engine
	// kafkaCommand is the command line of the Kafka process, and settings are read from the properties file on that command line.
	kafkaCommand string
	settings     kafkaconf.Properties
	// startScript is the path of kafka-server-start.sh in the container, and startScriptText its content.
	startScript, startScriptText string
}

var kafkaProcess = regexp.MustCompile(`(?m)^.*\s(?:kafka\.Kafka|io\.confluent\.support\.metrics\.SupportedKafka)\s+(\S+).*$`)

var zooKeeperProcess = regexp.MustCompile(`\.(?:QuorumPeerMain|ZooKeeperServerMain) +(\S+)`)

var kafkaHome = regexp.MustCompile(`[\s:]([^\s:]*?)(?:\./)?bin/\.\./libs/`)

// readProcesses finds the Kafka and ZooKeeper processes in the container, and reads their properties files and Kafka's start script.
func (b *Broker) readProcesses(ctx context.Context, e Engine) {
	r := b.docker
	r.readFile = func(file string) ([]byte, error) { return e.readFile(ctx, r.id, file) }
	processes, _ := e(ctx, nil, "top", r.id, "-ww", "-o", "pid,args") // if this fails, settings come from environment variables
	if found := kafkaProcess.FindSubmatch(processes); found != nil {
		r.kafkaCommand = string(found[0])
		r.settings, _ = b.readSettings(b.absPath(string(found[1])))
	}
	if found := zooKeeperProcess.FindSubmatch(processes); found != nil {
		r.zooKeeperSettings, _ = b.readSettings(b.absPath(string(found[1]))) // if this fails, embeddedZooKeeperDirs rejects the container
	}
	if found := kafkaHome.FindStringSubmatch(r.kafkaCommand); found != nil {
		r.startScript = b.absPath(found[1] + "bin/kafka-server-start.sh")
		text, _ := r.readFile(r.startScript) // if the script cannot be read, use environment variables
		r.startScriptText = string(text)
	}
}

// ReachableAddress returns the address at which this machine can connect to a port of the container. Its port is 0 if there is none.
func (b *Broker) ReachableAddress(ctx context.Context, port int) kafkaconf.Endpoint {
	if at := b.PublishedAddress(port); at.Port != 0 || b.docker == nil {
		return at
	}
	for _, host := range b.docker.addresses {
		at := kafkaconf.Endpoint{Host: host, Port: port}
		if c, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", at.String()); err == nil {
			_ = c.Close() // nothing was sent
			return at
		}
	}
	return kafkaconf.Endpoint{}
}

// Ref identifies a broker's container, for Engine.Find.
type Ref struct {
	Project string `json:"project,omitempty"` // empty for a container started with docker run
	Service string `json:"service"`
}

// Ref returns the reference to the broker's container.
func (b *Broker) Ref() Ref {
	if b.Project == nil || len(b.ComposeFiles) == 0 {
		return Ref{Service: b.Service}
	}
	return Ref{b.Project.Name, b.Service}
}

// Find returns the running container, or nil if there is none.
func (e Engine) Find(ctx context.Context, p Ref) (*Broker, error) {
	filters := []string{"status=running", "name=^/?" + regexp.QuoteMeta(p.Service) + "$"}
	if p.Project != "" {
		filters = append(filters[:1], "label="+labelProject+"="+p.Project, "label="+labelService+"="+p.Service, notOneOff)
	}
	all, err := e.containers(ctx, filters...)
	if len(all) == 0 {
		return nil, err
	}
	return all[0], nil
}

// trustedCAs are the paths of the system's CA bundle on common Linux distributions.
var trustedCAs = []string{"/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem"}

// HasImage reports whether the engine has an image.
func (e Engine) HasImage(ctx context.Context, name string) (bool, error) {
	ids, err := e(ctx, nil, "image", "ls", "--quiet", "--", name)
	return len(bytes.TrimSpace(ids)) > 0, err
}

// MakeImage builds a node image from the lockstep binary with docker import. The Dockerfile builds an equivalent image.
func (e Engine) MakeImage(ctx context.Context, name string, binary []byte) error {
	var cas []byte
	if i := slices.IndexFunc(trustedCAs, func(file string) bool { _, err := os.Stat(file); return err == nil }); i >= 0 {
		cas, _ = os.ReadFile(trustedCAs[i]) // only backups to an object store need the CAs
	}
	var layer bytes.Buffer
	w := tar.NewWriter(&layer)
	var errs []error
	add := func(h tar.Header, data []byte) {
		h.Name = h.Name[1:]
		h.Size = int64(len(data))
		errs = append(errs, w.WriteHeader(&h))
		_, err := w.Write(data)
		errs = append(errs, err)
	}
	for _, dir := range []string{"/etc", "/etc/ssl", path.Dir(trustedCAs[0]), "/usr", "/usr/local", "/usr/local/bin", "/var", "/var/lib"} {
		add(tar.Header{Name: dir, Typeflag: tar.TypeDir, Mode: 0o755}, nil)
	}
	add(tar.Header{Name: DataDir, Typeflag: tar.TypeDir, Mode: 0o755, Uid: NodeGroup, Gid: NodeGroup}, nil)
	add(tar.Header{Name: trustedCAs[0], Mode: 0o644}, cas)
	add(tar.Header{Name: "/usr/local/bin/lockstep", Mode: 0o755}, binary)
	if err := errors.Join(append(errs, w.Close())...); err != nil {
		return err
	}
	args := []string{"import", "--change", "LABEL " + labelBinaryHash + "=" + binaryHash(binary)}
	for _, line := range imageLines {
		args = append(args, "--change", line)
	}
	_, err := e(ctx, &layer, append(args, "-", name)...)
	return err
}

// imageLines repeat the last instructions of the Dockerfile.
var imageLines = []string{"ENV PATH=/usr/local/bin", "USER " + strconv.Itoa(NodeGroup) + ":" + strconv.Itoa(NodeGroup), "EXPOSE 9092 7400 7501", "VOLUME " + DataDir,
	`ENTRYPOINT ["lockstep"]`, `CMD ["serve", "--config", "/etc/lockstep/lockstep.yaml"]`}
