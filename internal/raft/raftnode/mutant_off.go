//go:build !mutants

package raftnode

import "github.com/hashicorp/raft"

// writeLater does nothing in this build. In mutant builds it delays writes.
func writeLater(s raft.LogStore, _ func() bool) raft.LogStore { return s }
