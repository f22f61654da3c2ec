package setup

import (
	"lockstep/internal/ops/cutoff"
	"lockstep/internal/ops/kafkaconf"
)

// runningJava returns the properties of the JVM that runs with a server.properties on this machine, or nil.
func runningJava(file string) kafkaconf.Properties {
	args, env := cutoff.Invocation(file)
	if args == nil {
		return nil
	}

	around := kafkaconf.Here()
	around.LookupEnv = func(name string) (string, bool) {
		value, isSet := env[name]
		return value, isSet
	}
	return kafkaconf.JavaProperties(around, args...)
}
