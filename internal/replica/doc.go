// Package replica holds what keeps the local broker equal to the committed log. apply writes each batch to it exactly once.
// repair copies missing batches from a peer and verifies the broker's logs, at the rate that throttle allows. retention and
// timesearch delete and find records by time. foreigntopics reads the topics that are not replicated. saved keeps the
// records that only this broker has, before a rebuild.
//
// This folder may import broker, fsm, kafkaconfig, kafkawire, raft, segment, sys, transport.
package replica
