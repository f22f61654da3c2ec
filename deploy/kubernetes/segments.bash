# For deploy/kubernetes-check: the scenario segments, with what deploy/segments.bash needs.

on_node() { kubectl exec "$release-2" -- lockstep "$@"; }
node_metrics() { curl --silent --show-error --max-time 10 --cacert "$work/ca.crt" "https://$(address 2):7501/metrics"; }
write_lines() { kcat -P -E -b "$(address 1):9092" -t ballast -p 0 -X enable.idempotence=true; }
empty_broker() { lose_volumes 2 broker; }
restart_broker() { kubectl delete pod "$release-2" >/dev/null; }

as_root_in_log_dir() {
  kubectl scale statefulset "$release" --replicas 1 >/dev/null
  kubectl wait --for delete --timeout 3m "pod/$release-2" >/dev/null
  (cd "$(volume_dir "broker-$release-2")/log" && sh -c "$1") || fail "this has failed: $1"
  kubectl scale statefulset "$release" --replicas 2 >/dev/null
}

# The volumes begin as a release without segment files leaves them. Then one is new, as in a new release.
scenario_segments() {
  use files replicas=2,config.raft.snapshot_bytes=2MiB,config.recovery.write_segments=false
  kubectl get secret files-tls -o 'jsonpath={.data.ca\.crt}' | base64 -d >"$work/ca.crt"

  step "an upgrade turns them on"
  change --set config.recovery.write_segments=true
  kubectl rollout status --timeout 5m statefulset/files >/dev/null
  eventually "both nodes can write segment files" usable_on 2

  check_segments
  check_access
}

usable_on() { (($(on_node status -o json | grep -o '"usable": *true' | wc -l) == $1)); }
