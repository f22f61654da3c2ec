package main

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/url"
	"os"
	"path"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lockstep/internal/admin"
	"lockstep/internal/sys/smallfile"
)

// bundled are the paths that are fetched from every node. None contains records or secrets.
var bundled = []string{"livez", "readyz", "status", "members", "partitions", "metrics", "goroutines", "log"}

// secretLine matches a line of a configuration that may hold a secret. Lockstep's own keys
// only name files, but the file may contain other keys.
var secretLine = regexp.MustCompile(`(?i)(password|secret|token|jaas|key|credentials)[^:=]*[:=]`)

// secretURL matches a URL with a login or a query.
var secretURL = regexp.MustCompile(`://.*[@?].*`)

func bundleCommand() *cobra.Command {
	var f adminFlags
	var out string
	cmd := &cobra.Command{
		Use:   "bundle --out FILE",
		Short: "Collect diagnostics of all reachable nodes in one archive",
		Long: `Collect diagnostics of all reachable nodes in one archive (tar.gz): each node's status, metrics,
partitions with their offsets, goroutines and newest log lines. With --config, the archive also
includes the configuration file, without lines that may hold a secret. The archive contains topic
names and addresses, but no records.`,
		Example: `  lockstep bundle --out bundle.tar.gz --config /etc/lockstep/lockstep.yaml`,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if out == "" {
				return errors.New("--out is not set: name the file to write")
			}
			file := textFlag(cmd, "config")
			if _, err := ownConfig(cmd); err != nil { // an invalid file is still included, but not used to connect
				if err := cmd.Flags().Set("config", ""); err != nil {
					return err
				}
			}
			return f.withClient(cmd, func(ctx context.Context, client *admin.Client) error {
				return writeBundle(ctx, &bundle{client: client, addrs: f.addrs, config: file, messages: cmd.ErrOrStderr()}, out)
			})
		},
	}
	connectToAny(cmd, &f.addrs)
	configFlag(cmd, "configuration file of this machine's node, to include in the archive")
	cmd.Flags().StringVar(&out, "out", "", "file to write, which must not exist yet")
	return cmd
}

type bundle struct {
	addrs    []string
	config   string
	messages io.Writer
	client   *admin.Client
	tar      *tar.Writer
	now      time.Time
}

func writeBundle(ctx context.Context, b *bundle, out string) error {
	file, err := os.OpenFile(out, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("write the bundle: %w", err)
	}
	z := gzip.NewWriter(file)
	b.tar = tar.NewWriter(z)
	b.now = time.Now()
	nodes, err := b.collect(ctx)
	err = errors.Join(err, b.tar.Close(), z.Close(), file.Close())
	if err == nil && nodes == 0 {
		err = errors.New("no node responds; is one running, and is --admin its admin.listen?")
	}
	if err != nil {
		return errors.Join(err, os.Remove(out))
	}
	fmt.Fprintf(b.messages, "wrote %s: %d nodes\n", out, nodes)
	return nil
}

// collect asks the named nodes, and the nodes that they report.
func (b *bundle) collect(ctx context.Context) (nodes int, err error) {
	if err := b.add("lockstep.txt", fmt.Appendf(nil, "lockstep %s, %s, %s/%s\n%s\n", version, runtime.Version(), runtime.GOOS, runtime.GOARCH, b.now.UTC().Format(time.RFC3339))); err != nil {
		return 0, err
	}
	if b.config != "" {
		raw, err := smallfile.Read(b.config)
		if err != nil {
			return 0, fmt.Errorf("read the configuration: %w", err)
		}
		if err := b.add("config.yaml", redact(raw)); err != nil {
			return 0, err
		}
	}
	asked := make(map[url.URL]bool)
	seen := make(map[int32]bool)
	for queue := slices.Clone(b.addrs); len(queue) > 0 && ctx.Err() == nil; queue = queue[1:] {
		addr := queue[0]
		at := b.client.URL(addr)
		if asked[at] {
			continue
		}
		asked[at] = true
		st, _, err := b.client.Status(ctx, addr)
		if admin.NeedsLogin(err) && nodes == 0 {
			return 0, err
		}
		if err != nil {
			fmt.Fprintf(b.messages, "%s does not respond: %v\n", addr, err)
			if err := b.add("away/"+strings.ReplaceAll(at.Host, ":", "_")+".txt", []byte(err.Error()+"\n")); err != nil {
				return nodes, err
			}
			continue
		}
		for _, n := range st.Nodes {
			if n.Admin != "" {
				queue = append(queue, admin.RegisteredURL(n.Admin))
			}
		}
		if seen[st.NodeID] {
			continue
		}
		seen[st.NodeID] = true
		nodes++
		fmt.Fprintf(b.messages, "asking node %d at %s\n", st.NodeID, addr)
		if err := b.ask(ctx, addr, "node-"+strconv.Itoa(int(st.NodeID))); err != nil {
			return nodes, err
		}
	}
	return nodes, context.Cause(ctx)
}

// ask adds a node's responses, or the error in place of one.
func (b *bundle) ask(ctx context.Context, addr, dir string) error {
	for _, what := range bundled {
		raw, err := b.client.Raw(ctx, addr, "/"+what)
		if err != nil {
			raw = []byte(err.Error() + "\n")
		}
		if err := b.add(path.Join(dir, what+".txt"), raw); err != nil {
			return err
		}
	}
	return nil
}

func (b *bundle) add(name string, raw []byte) error {
	h := &tar.Header{Name: "lockstep-bundle/" + name, Mode: 0o600, Size: int64(len(raw)), ModTime: b.now}
	if err := b.tar.WriteHeader(h); err != nil {
		return fmt.Errorf("write the bundle: %w", err)
	}
	if _, err := b.tar.Write(raw); err != nil {
		return fmt.Errorf("write the bundle: %w", err)
	}
	return nil
}

// redact removes values that may be secrets.
func redact(raw []byte) (out []byte) {
	// A value continues on the lines that are indented deeper than its key.
	keyIndent := math.MaxInt
	for line := range strings.Lines(secretURL.ReplaceAllString(string(raw), "://(left out)")) {
		indent := len(line) - len(strings.TrimLeft(line, " \t"))
		if indent > keyIndent || strings.TrimSpace(line) == "" {
			out = append(out, '\n')
			continue
		}

		keyIndent = math.MaxInt
		if at := secretLine.FindStringIndex(line); at != nil {
			line = line[:at[1]] + " (left out)\n"
			if line[indent] != '#' {
				keyIndent = indent
			}
		}
		out = append(out, line...)
	}
	return out
}
