# Shows that an installed node fills its broker with segment files. The checks of Compose, the chart and the unit
# share it. Each has step and fail, and these functions for one node of a running cluster:
#
#   on_node ARGUMENTS...   runs lockstep there
#   node_metrics           prints its metrics
#   write_lines            writes standard input to one partition, a record for each line
#   restart_broker         restarts its broker
#   empty_broker           the same, without the broker's files
#   as_root_in_log_dir SCRIPT   stops the broker, runs a script in its log directory, and starts it again
#
# A node that restarts has the checkpoint of its last snapshot. So a check that restarts it sets raft.snapshot_bytes to 2MiB.

ballast_mib=16

# eventually WHAT COMMAND... repeats a command until it succeeds.
eventually() {
  local end=$((SECONDS + 240)) said
  until said=$("${@:2}" 2>&1); do
    ((SECONDS < end)) || fail "not in time: $1: $said"$'\n'"$(on_node status 2>&1)"
    sleep 2
  done
}

# metric_is NAME CONDITION fails for a metric that is missing, too.
metric_is() { node_metrics | awk -v name="$1" '$1 == name { print; found = $2 '"$2"' } END { exit !found }'; }

is_identical() { on_node verify | tee /dev/stderr | tail -n 1 | grep -x identical; }

# What the Raft log still holds for the broker would be written from there, and not copied.
write_ballast() {
  step "write $ballast_mib MiB, and wait until the node's checkpoint has passed most of them"
  head -c $((ballast_mib * 3 / 4 << 20)) /dev/urandom | base64 -w 4096 | write_lines
  eventually "the brokers have the same" is_identical
  eventually "the checkpoint moves" metric_is lockstep_raft_log_held_bytes "< $((ballast_mib / 2 << 20))"
}

await_load() {
  eventually "the broker loads segment files" metric_is lockstep_segment_loads_total '> 0'
  eventually "the cluster is healthy" on_node status --wait 20s
  eventually "the brokers have the same" is_identical
  echo "$(metric_is lockstep_segment_loads_total '> 0'); verify says identical"
}

check_segments() {
  write_ballast
  write_ballast # for a snapshot with that checkpoint
  eventually "nothing is loaded yet" metric_is lockstep_segment_loads_total '== 0'

  step "the broker loses its files"
  empty_broker
  await_load

  step "it starts again with the node's files, and appends to them"
  restart_broker
  seq 100 | write_lines
  eventually "the brokers have the same" is_identical
  echo "verify says identical"
}

# check_access follows check_segments. Both changes take from the broker the right that an ACL gave it.
check_access() {
  local script
  # shellcheck disable=SC2016 # for the other shell
  local is_loaded='[ "$(stat -c %u ballast-0)" != "$(stat -c %u ballast-0/partition.metadata)" ]'
  for script in \
    'mkdir copy && tar -cf - ballast-0 | tar -xpf - -C copy && rm -r ballast-0 && mv copy/ballast-0 . && rmdir copy' \
    'chmod -R go-w .'; do
    step "the broker starts, and appends, after: $script"
    as_root_in_log_dir "$is_loaded && $script"
    seq 100 | write_lines
    eventually "the cluster is healthy" on_node status --wait 20s
    eventually "the brokers have the same" is_identical
  done
}
