package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/internal/backup/archive"
	"lockstep/internal/backup/export"
	"lockstep/internal/ops/display"
	"lockstep/internal/ops/kafkaconf"
	"lockstep/internal/sys/progress"
	"lockstep/internal/sys/words"
)

const exportHelp = `Read topics from the backup, and write their records to standard output or to any Kafka. The
command needs only the store and its key, and no cluster. Without a topic, it reads all topics of
the newest complete restore point. A deleted topic is read from its own last point.

Each line of the output is a JSON object with the fields of kcat -J: topic, partition, offset,
tstype, ts, headers, key and payload. A key or payload that is not UTF-8 is in Base64, and
key_encoding or payload_encoding says so. The same goes for all headers together. --format takes
the tokens of kcat -f instead.

With --bootstrap-server, each record is produced to the same topic and partition, with its key,
value, headers and timestamp. The records get new offsets, and no group's offsets are copied.
Missing topics are created with their partitions, cleanup.policy and max.message.bytes. They get
unlimited retention, because old records would expire at once.`

type exportFlags struct {
	store         storeFlags
	selector      archive.Selector
	from, keyFile string
	at, format    string
	servers       []string
	commandConfig string
	mayAppend     bool
}

func backupExportCommand() *cobra.Command {
	var f exportFlags
	cmd := &cobra.Command{
		Use:   "export [TOPIC...]",
		Short: "Read topics from the backup without a cluster, as JSON or into any Kafka",
		Long:  exportHelp,
		Example: `  lockstep backup export orders --from /var/backups/kafka --key-file backup.key | jq .payload
  lockstep backup export orders --at 90m --format '%k:%s\n'
  lockstep backup export --bootstrap-server other.example:9092`,
		Args: cobra.ArbitraryArgs,
		RunE: f.run,
	}
	f.store.add(cmd, "a configuration file that names the store; default: the file of this machine's node")
	set := cmd.Flags()
	set.StringVar(&f.from, "from", "", "the store: a directory, or s3://BUCKET/PREFIX; default: backup.to")
	set.StringVar(&f.keyFile, "key-file", "", "the file with the backup's key, or none; default: backup.key_file")
	set.StringVar(&f.at, "at", "", "use the last restore point up to this time, written as for lockstep restore; default: the newest point")
	set.StringVar(&f.selector.Cluster, "cluster", "", "id of the cluster whose backup to read, if the store holds several clusters")
	set.StringVar(&f.selector.Branch, "branch", "", "which history to read, if the backup has several; lockstep backup list shows them")
	set.BoolVar(&f.selector.AcceptGaps, "accept-gaps", false, "read what remains if objects are lost or damaged, and list the gaps")
	set.StringVarP(&f.format, "format", "f", "", `write each record by this format instead of as JSON: %t topic, %p partition, %o offset, %T timestamp, `+
		`%k key, %s value, %K and %S their lengths, %R the value's length in 4 bytes, %h headers, \n, \t`)
	set.StringSliceVar(&f.servers, "bootstrap-server", nil, "produce the records to the Kafka at this HOST:PORT")
	set.StringVar(&f.commandConfig, "command-config", "", "client properties for TLS and SASL of that Kafka, as for Kafka's tools")
	set.BoolVar(&f.mayAppend, "append", false, "produce also to topics that have records already")
	cmd.MarkFlagsMutuallyExclusive("format", "bootstrap-server")
	return cmd
}

func (f *exportFlags) run(cmd *cobra.Command, topics []string) (err error) {
	if f.selector.At, err = parseMoment(f.at, time.Now()); err != nil {
		return fmt.Errorf("--at %w", err)
	}
	if f.from != "" {
		f.store.sets = append(f.store.sets, "backup.to="+storeName(f.from))
	}
	if f.keyFile != "" {
		f.store.sets = append(f.store.sets, "backup.key_file="+f.keyFile)
	}
	sink, err := f.sink(cmd.OutOrStdout())
	if err != nil {
		return err
	}
	if kafka, ok := sink.(*export.Kafka); ok {
		defer kafka.Close()
	}

	return f.store.read(cmd, func(ctx context.Context, a *archive.Archive) error {
		bar := progress.Start(cmd.ErrOrStderr(), "export")
		defer bar.Done()
		bar.Set(0, 0, "reading the store")
		selection, err := export.Select(ctx, a, f.selector, topics)
		if err != nil {
			return err
		}
		for _, warning := range selection.Warnings {
			bar.Printf("warning: %s", warning)
		}
		for _, p := range selection.Points {
			bar.Printf("the point of %s has %s", archive.FormatTime(p.Time), words.List(p.Names(), display.ListedTopics))
		}

		done, err := selection.Run(ctx, a, sink, func(p export.Progress) {
			bar.SetPercent(100*p.Offsets/max(p.Total, p.Offsets, 1), fmt.Sprintf("%d records", p.Records))
		})
		if err == nil {
			bar.Printf("exported %d records", done.Records)
		}
		return err
	})
}

// storeName makes the path of a directory absolute.
func storeName(store string) string {
	if absolute, err := filepath.Abs(store); err == nil && !strings.Contains(store, "://") {
		return absolute
	}
	return store
}

func (f *exportFlags) sink(out io.Writer) (export.Sink, error) {
	switch {
	case f.servers == nil && (f.commandConfig != "" || f.mayAppend):
		return nil, errors.New("--command-config and --append need --bootstrap-server")
	case f.format != "":
		sink, err := export.NewFormatted(out, f.format)
		if err != nil {
			return nil, fmt.Errorf("--format: %w", err)
		}
		return sink, nil
	case f.servers == nil:
		return export.NewJSON(out), nil
	}

	options, err := connectionOptions(f.commandConfig)
	if err != nil {
		return nil, fmt.Errorf("--command-config: %w", err)
	}
	sink, err := export.NewKafka(append(options, kgo.SeedBrokers(f.servers...)), f.mayAppend)
	if err != nil {
		return nil, fmt.Errorf("--bootstrap-server: %w", err)
	}
	return sink, nil
}

// connectionOptions returns the TLS and SASL settings of a file with client properties, which may be "".
func connectionOptions(file string) (options []kgo.Opt, _ error) {
	if file == "" {
		return nil, nil
	}
	properties, err := kafkaconf.Read(file)
	if err != nil {
		return nil, err
	}
	secure, login, err := kafkaconf.ClientSecurity(properties, "")
	if err != nil {
		return nil, err
	}

	if login != nil {
		options = append(options, kgo.SASL(login))
	}
	if secure != nil { // each broker's certificate is checked against its own name
		options = append(options, kgo.Dialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
			host, _, _ := net.SplitHostPort(addr) // the dial reports a wrong address
			secure, _, err := kafkaconf.ClientSecurity(properties, host)
			if err != nil {
				return nil, err
			}
			return (&tls.Dialer{NetDialer: &net.Dialer{Timeout: 10 * time.Second}, Config: secure}).DialContext(ctx, network, addr)
		}))
	}
	return options, nil
}
