# The stages of deploy/compose-move-check that run the runbooks' commands for Compose. Steps that the pages
# call the same as on machines are written out here.
# shellcheck disable=SC2154 # the check sets dir

# runbook PAGE N MACHINE [SCRIPT] runs the page's N-th block that calls Compose, after a script of sed.
# A line "# on kafka-N" in it names another machine.
runbook() {
  local block machine=$3 line
  block=$(awk -v wanted="$2" '/^```/ { if (inside && text ~ /docker compose/ && ++n == wanted) printf "%s", text
      inside = !inside; text = ""; next }
    { text = text $0 "\n" }' "docs/operating/$1.md" | sed "${4:-}")
  [[ -n $block ]] || fail "$1.md has no block $2 for Compose"

  while read -r line; do
    if [[ $line == '# on kafka-'* ]]; then machine=${line##*-}; else type_on "$machine" "$line"; fi
  done <<<"$block"
}

topics() {
  on 2 docker run --rm --env KAFKA_JVM_PERFORMANCE_OPTS=-XX:TieredStopAtLevel=1 "$kafka_image" \
    /opt/kafka/bin/kafka-topics.sh --bootstrap-server kafka-3.example:9092 "$@"
}

has_nodes() {
  is_healthy
  grep -q " $1/$1 nodes" "$dir/status" || wrong "the cluster does not have $1 nodes: $(<"$dir/status")"
}

stage_full_disk() {
  local left
  topics --create --topic clicks
  runbook full-disk 1 2
  [[ $(topics --describe --topic clicks) == *retention.ms=86400000* ]] || wrong "the topic has its old retention"

  runbook full-disk 2 2
  left=$(topics --list)
  [[ $left != *clicks* ]] || wrong "the topic is not deleted"
}

stage_loaded_files() {
  local data=$dir/2/docker/volumes/lockstep_kafka-data/_data
  chown 4242 "$data"/numbers-0/partition.metadata
  runbook segment-files 1 2
  [[ -z $(find "$data" -uid 4242) ]] || wrong "a file still has another owner than the broker"
}

stage_new_cluster_file() {
  runbook members 1 1 's/node-1:/lockstep:/'
  [[ -n $(find "$dir/1/docker/volumes" -maxdepth 3 -name new-cluster -print -delete) ]] || wrong "the node's volume lacks the file new-cluster"
}

stage_lost_machine() {
  on 3 rm /usr/local/bin/lockstep
  runbook lost-machine 1 3
  on 3 lockstep version

  replace_machine 2
  applications_go_on
  type_on 1 "sudo lockstep members replace 2"
  runbook lost-machine 2 1
  has_nodes 3
  stage_read
}

# The producer rests, so that the recovery may lose nothing.
stage_lost_majority() {
  compose stop producer
  is_healthy
  replace_machine 2
  replace_machine 3

  runbook lost-majority 1 1
  is_healthy
  compose start producer
  applications_go_on

  runbook lost-machine 2 1
  runbook lost-machine 2 1 's/-2/-3/g'
  type_on 1 "sudo lockstep members set 1=kafka-1.example:7400,2=kafka-2.example:7400,3=kafka-3.example:7400 --wait 8m"
  has_nodes 3
}

stage_add_node() {
  replace_machine 4
  type_on 1 "lockstep init add kafka-4.example"
  runbook add-node 1 1
  type_on 1 "sudo lockstep members add 4 --address kafka-4.example:7400"
  has_nodes 4
  applications_go_on
}
