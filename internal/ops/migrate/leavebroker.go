package migrate

import (
	"context"
	"net"
	"time"

	"lockstep/internal/ops/setup"
)

// brokerWithin is how long the kept broker may take to start. Nothing is undone afterwards.
const brokerWithin = 30 * time.Minute

// brokerSteps disable the node's units, give the clients' port to the broker, and remove the record.
func (l *departure) brokerSteps() []step {
	return []step{
		{"", func(context.Context) error { return control("disable --now", nodeUnits(l.Config)...) }},
		{"Restarting the broker on the clients' port.", l.prepareBroker},
		{"", l.restoreBroker},
		{"", l.startBroker},
		{"", func(context.Context) error { return removeRecord(l.ConfigFile) }},
	}
}

func (l *departure) brokerFile() (file *setup.BrokerFile, content []byte, err error) {
	if file, err = setup.OpenBrokerFile(l.record.File); err != nil {
		return nil, nil, err
	}
	content, err = file.WithoutNode(l.Config, l.record.WasInService)
	return file, content, err
}

// prepareBroker leaves the broker alone if an earlier run has changed its file, because it may serve clients then.
func (l *departure) prepareBroker(ctx context.Context) error {
	file, content, err := l.brokerFile()
	if err != nil || file.Has(content) && hasPort(l.Config.Listeners) {
		return err
	}

	if err := control("stop", l.record.Unit); err != nil {
		return err
	}
	return l.PrepareLogDirs(ctx, l.record.LogDirs, !l.record.NoFillers && !file.Has(content))
}

func (l *departure) restoreBroker(context.Context) error {
	file, content, err := l.brokerFile()
	if err != nil {
		return err
	}
	return file.Replace(content, !l.record.WasInService)
}

func (l *departure) startBroker(ctx context.Context) error {
	access, fits, err := l.Running.ClientConfig(l.Config)
	if err != nil {
		return err
	}
	if err := launch("start", append([]string{l.record.Unit}, l.record.Dependants...)...); err != nil {
		return err
	}

	units := []string{l.record.Unit}
	if err := l.awaitUnits(ctx, brokerWithin, units, func(context.Context) string { return whyClosed(access.BootstrapServer) }); err != nil {
		return err
	}
	if !fits {
		l.say("The broker listens at %s. No client was tried, because that needs --command-config.", access.BootstrapServer)
		return nil
	}
	if err := l.awaitUnits(ctx, brokerWithin, units, newClient(access).pending); err != nil {
		return err
	}
	l.say("The broker serves the clients itself. A client was tried at %s.", access.BootstrapServer)
	return nil
}

func whyClosed(addr string) string {
	conn, err := net.DialTimeout("tcp", addr, clientTimeout)
	if err != nil {
		return "the broker is starting"
	}
	_ = conn.Close() // nothing was sent
	return ""
}
