// Package demo runs three nodes with embedded brokers as child processes, and kills one on request.
//
// This folder may import admin, cluster, kafkawire, node, ops, sys.
package demo
