// Exporter runs the Kafka metrics receiver of the OpenTelemetry Collector and
// prints what it collects: each round one line, a JSON object from
// name{attribute=value,...} to the number. The argument is a file with the
// receiver's own settings, as they stand in a collector's configuration.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/open-telemetry/opentelemetry-collector-contrib/receiver/kafkametricsreceiver"
	"go.opentelemetry.io/collector/component"
	"go.opentelemetry.io/collector/confmap"
	"go.opentelemetry.io/collector/consumer"
	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/pmetric"
	"go.opentelemetry.io/collector/receiver"
	metricnoop "go.opentelemetry.io/otel/metric/noop"
	tracenoop "go.opentelemetry.io/otel/trace/noop"
	"go.uber.org/zap"
)

func main() {
	if err := run(os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "exporter:", err)
		os.Exit(1)
	}
}

func run(args []string, out io.Writer) error {
	if len(args) != 1 {
		return fmt.Errorf("want one argument, the file with the receiver's settings, got %d", len(args))
	}
	factory := kafkametricsreceiver.NewFactory()
	config, err := settings(factory, args[0])
	if err != nil {
		return err
	}
	logger, err := zap.NewProduction()
	if err != nil {
		return err
	}
	sink, err := consumer.NewMetrics(func(_ context.Context, m pmetric.Metrics) error {
		return json.NewEncoder(out).Encode(numbers(m))
	})
	if err != nil {
		return err
	}
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer cancel()
	r, err := factory.CreateMetrics(ctx, receiver.Settings{
		ID:     component.NewID(factory.Type()),
		Logger: logger, TracerProvider: tracenoop.NewTracerProvider(), MeterProvider: metricnoop.NewMeterProvider(), Resource: pcommon.NewResource(),
	}, config, sink)
	if err != nil {
		return err
	}
	if err := r.Start(ctx, host{}); err != nil {
		return err
	}
	<-ctx.Done()
	return r.Shutdown(context.Background())
}

// settings reads what a collector's configuration has below "kafkametrics:".
func settings(factory receiver.Factory, path string) (component.Config, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	read, err := confmap.NewRetrievedFromYAML(text)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	conf, err := read.AsConf()
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	config := factory.CreateDefaultConfig()
	return config, conf.Unmarshal(config)
}

// host is a collector without extensions.
type host struct{}

func (host) GetExtensions() map[component.ID]component.Component { return nil }

// numbers flattens the metrics of one round. All of the receiver's are whole
// numbers, in gauges or in sums.
func numbers(all pmetric.Metrics) map[string]int64 {
	flat := map[string]int64{}
	for _, resource := range all.ResourceMetrics().All() {
		for _, scope := range resource.ScopeMetrics().All() {
			for _, m := range scope.Metrics().All() {
				points := m.Gauge().DataPoints
				if m.Type() == pmetric.MetricTypeSum {
					points = m.Sum().DataPoints
				}
				for _, p := range points().All() {
					flat[m.Name()+attributes(p.Attributes())] = p.IntValue()
				}
			}
		}
	}
	return flat
}

func attributes(of pcommon.Map) string {
	var all []string
	for name, value := range of.All() {
		all = append(all, name+"="+value.AsString())
	}
	slices.Sort(all)
	return "{" + strings.Join(all, ",") + "}"
}
