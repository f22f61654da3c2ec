//go:build e2e

package bench

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"lockstep/e2e/bench/report"
	"lockstep/e2e/harness"
)

// javaProducer is testdata/TimedProducer.java. All sides share it, so that it is equally warm for each.
type javaProducer struct {
	process *harness.Process
	in      io.Writer
	out     *bufio.Reader
}

func (b *bench) startJavaProducer() *javaProducer {
	d := harness.Kafka(b.t)
	flags := slices.Concat(d.JVMFlags(512, filepath.Join(b.dir, "java-producer.log")), harness.BenchJVM)
	cmd := exec.Command(d.Java, append(flags, "testdata/TimedProducer.java")...)
	cmd.Stderr = b.t.Output()
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	b.must(errors.Join(inErr, outErr))

	process, err := harness.StartProcess("java-producer", cmd)
	b.must(err)
	b.t.Cleanup(func() { b.must(process.Kill9()) })
	return &javaProducer{process: process, in: in, out: bufio.NewReader(out)}
}

// tellJava returns when the producer has done a command.
func (b *bench) tellJava(command ...any) (acknowledged int64) {
	if b.java == nil {
		b.java = b.startJavaProducer()
	}
	_, err := fmt.Fprintln(b.java.in, command...)
	if err == nil {
		_, err = fmt.Fscanln(b.java.out, &acknowledged)
	}
	if err != nil {
		b.t.Fatalf("the Java producer has failed at %q: %v", command[0], err)
	}
	return acknowledged
}

// javaThroughput times its records as measured does.
func (b *bench) javaThroughput(s *side, row report.Row) (sample report.Sample) {
	b.on(s, row.Load.Partitions, func(ctx context.Context, l *topicLog) {
		b.quiet(ctx)
		b.tellJava("open", strings.Join(s.Seeds, ","), l.name, row.Load.Codec, row.Load.Record)
		before := b.tellJava("send", ramp.Milliseconds())
		b.must(l.drained(ctx, before))

		m := b.startMeter(ctx, s, b.span)
		after := b.tellJava("send", b.span.Milliseconds())
		b.must(l.drained(ctx, after))
		sample, _ = m.stop(after-before, row.Load.Record)

		b.tellJava("close")
		b.must(l.inSync(ctx))
	})
	return sample
}

// clientJVMs are those that outlive a sample.
func (b *bench) clientJVMs() []*harness.Process {
	if b.java == nil {
		return nil
	}
	return []*harness.Process{b.java.process}
}
