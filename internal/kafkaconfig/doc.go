// Package kafkaconfig has the names of Kafka's configs. topicsettings and groupconfig have the defaults and the bounds
// of those of topics and groups, and synonyms says which setting of a broker is the default of which. Lockstep's own
// settings are in configs.
//
// This folder may import proxy.
package kafkaconfig
