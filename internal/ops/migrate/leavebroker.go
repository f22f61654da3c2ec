package migrate

import (
	"context"
	"errors"
	"net"
	"time"

	"lockstep/internal/ops/nodeunit"
	"lockstep/internal/ops/setup"
)

// brokerWithin is how long the kept broker may take to start. Nothing is undone afterwards.
const brokerWithin = 30 * time.Minute

// brokerSteps disable the node's units, give the clients' port to the broker, and remove the record.
func (l *departure) brokerSteps() []step {
	return []step{
		{"", func(context.Context) error { return control("disable --now", nodeunit.Names(l.Config)...) }},
		{"Restarting the broker on the clients' port.", l.restartBroker},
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

// restartBroker does not stop a broker that an earlier run has given the clients' port, because it serves them.
func (l *departure) restartBroker(ctx context.Context) error {
	file, content, err := l.brokerFile()
	if err != nil {
		return err
	}

	r := restart{Console: l.Console, record: l.record, configFile: l.ConfigFile, node: l.Config, whileStopped: l.freeBroker}
	if file.Has(content) && hasPort(l.Config.Listeners) {
		err = errors.Join(release(l.record.service(l.ConfigFile)), r.start())
	} else {
		err = r.do(ctx)
	}
	if err != nil {
		return err
	}
	return l.awaitBroker(ctx)
}

// freeBroker keeps the guard until the logs are prepared, so that clients see no fillers after a boot, whoever has written the file.
func (l *departure) freeBroker(ctx context.Context) error {
	if err := l.PrepareLogDirs(ctx, l.record.LogDirs, !l.record.NoFillers && !l.record.LogsPrepared); err != nil {
		return err
	}
	l.record.LogsPrepared = true
	if err := l.record.write(l.ConfigFile); err != nil {
		return err
	}

	if err := release(l.record.service(l.ConfigFile)); err != nil {
		return err
	}
	file, content, err := l.brokerFile()
	if err != nil {
		return err
	}
	return file.Replace(content, !l.record.WasInService)
}

// releaseBrokers lets an operator who has passed --nodes-only give the broker its listeners. A container has no such files.
func (l *departure) releaseBrokers(context.Context) error {
	if l.ConfigFile == "" {
		return nil
	}
	all, err := setup.BrokerServices(l.ConfigFile)
	for _, s := range all {
		err = errors.Join(err, release(s))
	}
	return err
}

// hasServedClients reports whether the file has the listeners from before a migration, behind Lockstep's lines or after a rewrite.
func (l *departure) hasServedClients(file *setup.BrokerFile) bool {
	return file.IsMigrated() || !file.ServesNode(l.Config)
}

func (l *departure) awaitBroker(ctx context.Context) error {
	access, fits, err := l.Running.ClientConfig(l.Config)
	if err != nil {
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
