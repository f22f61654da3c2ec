// Package kafkaconfig has the names of Kafka's configs. topicsettings and groupconfig have the defaults and bounds of topic and
// group configs, and synonyms maps them to the broker settings that supply their defaults. Lockstep's own settings are in
// configs.
//
// This folder may import proxy.
package kafkaconfig
