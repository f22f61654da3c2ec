# For deploy/kubernetes-check: what it shows. Each scenario can run alone.

scenarios=(install replace upgrade fullstop repair grow witness login segments refused again disk machine majority takeover)
release=  # the one that is installed
written=0 # its topic has the numbers from 1 to this one
via=()    # options of the clients, if they do not begin at the first pod

uninstall() { [[ -z $release ]] || helm uninstall "$release" >/dev/null; }

# use RELEASE VALUES [OPTIONS...] installs the chart, unless the scenario before has left that release.
use() {
  [[ $release != "$1" ]] || return 0
  uninstall
  release=$1 written=0
  helm install "$release" deploy/helm/lockstep --values deploy/kubernetes/values.yaml --set "$2" "${@:3}" --wait --timeout 6m >/dev/null
  healthy
}

three() { use three 'external.enabled=true,external.insecure=true,external.host=three-{id}.three-nodes.default.svc.cluster.local'; }

change() { helm upgrade "$release" deploy/helm/lockstep --reuse-values --wait --timeout 8m "$@" >/dev/null; }

# subshell COMMAND... lets a command fail that would end the check.
subshell() ("$@")

address() { echo "$release-$1.$release-nodes.default.svc.cluster.local"; }

# lockstep ARGUMENTS... runs a command in the first pod, with no flags for address, CA and token.
lockstep() { kubectl exec "$release-1" -- lockstep "$@"; }

healthy() { await 300 "the cluster is healthy" lockstep status --wait 20s; }

ready() { kubectl wait --for condition=Ready --timeout 5s "pod/$release-$1"; }

pod_ids() { kubectl get pods --selector "app.kubernetes.io/instance=$release,lockstep/member" -o 'jsonpath={range .items[*]}{.metadata.uid}{"\n"}{end}'; }

# expect WHAT GOT WANT
expect() { [[ $2 == "$3" ]] || fail "$1: $2, and not $3"; }

# members POD prints the ids of the members, as one node sees them.
members() { kubectl exec "$release-$1" -- lockstep members list | awk '$2 ~ /^member(,witness)?$/ { print $1 }' | xargs; }

# The load is the next numbers, about 50 a second, from a producer that is never restarted.
start_load() {
  rm -f "$work/stop"
  {
    n=$written
    until ((n > written)) && [[ -e $work/stop ]]; do
      for _ in {1..10}; do echo "$((++n)):$n"; done
      sleep 0.2
    done
    echo "$n" >"$work/written"
  } | kcat -P -E -b "$(address 1):9092" "${via[@]}" -t numbers -K : -X enable.idempotence=true -X message.timeout.ms=600000 2>"$work/logs/producer.log" &
  load=$!
  await 120 "records are written" has_more_than "$written"
}

read_all() { timeout 120 kcat -C -e -q -b "$(address 1):9092" "${via[@]}" -t numbers -f '%p %s\n' "$@"; }

has_more_than() { (($(read_all | wc -l) > $1)); }

# stop_load [KCAT OPTIONS...] checks that every number is there once, and in its partition's order.
stop_load() {
  touch "$work/stop"
  wait "$load" || fail "the producer has failed"
  written=$(<"$work/written")
  healthy
  await 120 "the topic has the numbers from 1 to $written" has_all "$@"
  awk '$2 <= last[$1] { exit 1 } { last[$1] = $2 }' "$work/read" || fail "a partition is out of order"
  await 120 "the brokers have the same" lockstep verify
  echo "$written records: none lost, none twice, the same on all brokers"
}

has_all() { read_all "$@" >"$work/read" && cut -d ' ' -f 2 "$work/read" | sort -n | diff <(seq "$written") -; }

# lose_volumes POD CLAIM... A claim goes when its pod has gone, and the StatefulSet makes both again.
lose_volumes() {
  local pod=$release-$1 claims
  shift
  claims=("${@/%/-$pod}")
  kubectl delete pvc "${claims[@]}" --wait=false >/dev/null
  kubectl delete pod "$pod" >/dev/null
  await 180 "$pod runs again" kubectl exec "$pod" -- lockstep version
}

may_evict() {
  echo "{\"apiVersion\": \"policy/v1\", \"kind\": \"Eviction\", \"metadata\": {\"name\": \"$release-$1\"}, \"deleteOptions\": {\"dryRun\": [\"All\"]}}" |
    kubectl create --raw "/api/v1/namespaces/default/pods/$release-$1/eviction" -f -
}

# says TEXT COMMAND... looks at what a command prints, whether or not it fails.
says() {
  local text=$1 out
  shift
  out=$("$@" 2>&1) || true
  echo "$out"
  [[ $out == *"$text"* ]]
}

bootstrap_has() {
  expect "ready endpoints" "$(kubectl get endpointslices --selector "kubernetes.io/service-name=$release" \
    -o 'jsonpath={range .items[*].endpoints[?(@.conditions.ready==true)]}{.targetRef.name}{"\n"}{end}' | sort | xargs)" "$1"
}

scenario_install() {
  three
  expect "members" "$(members 2)" "1 2 3"
  await 60 "the Service for bootstrap has all pods" subshell bootstrap_has "three-1 three-2 three-3"
  kubectl get secret three-tls -o 'jsonpath={.data.ca\.crt}' | base64 -d >"$work/ca.crt"
  start_load
  stop_load -b "$(address 3):9094" -X security.protocol=SSL -X ssl.ca.location="$work/ca.crt" -X ssl.endpoint.identification.algorithm=https
}

scenario_replace() {
  three
  start_load
  await 60 "one pod may be evicted" may_evict 1
  lose_volumes 2 node broker
  await 120 "the cluster says what to do" says "members replace 2" lockstep status
  await 60 "no second pod may be evicted" says "disruption budget" may_evict 1
  await 60 "the Service for bootstrap leaves the pod out" subshell bootstrap_has "three-1 three-3"
  says "pre-upgrade" change --set-string image.tag=2,upgrade.timeout=3s >/dev/null || fail "an upgrade began while a pod was missing"
  await 60 "the order is taken" lockstep members replace 2
  await 300 "the new pod is ready" ready 2
  expect "members when it is ready" "$(members 2)" "1 2 3"
  stop_load
}

scenario_upgrade() {
  local before
  three
  before=$(pod_ids)
  start_load
  change --set-string image.tag=2
  kubectl rollout status --timeout 5m statefulset/three >/dev/null
  expect "pods that were not restarted" "$(pod_ids | grep -cFx "$before" || true)" 0
  stop_load
}

scenario_repair() {
  three
  start_load
  change --set replicas=2
  says "pre-rollback" helm rollback three 1 --timeout 2m >/dev/null || fail "a rollback added a pod that may start a cluster"
  says "Rolling back" kubectl logs job/three-pre-rollback || fail "the Job does not say what to do"
  kubectl delete secret --selector owner=helm,name=three,status=pending-rollback >/dev/null # as the manual says
  expect "members" "$(members 1)" "1 2"
  step "a broker image that is missing takes the majority"
  helm upgrade three deploy/helm/lockstep --reuse-values --timeout 2m --set broker.image=check.invalid/kafka:missing >/dev/null
  await 180 "the second pod has that image" says kafka:missing kubectl get pod three-2 -o 'jsonpath={.spec.initContainers[*].image}'
  helm upgrade three deploy/helm/lockstep --reuse-values --timeout 1m --set broker.image=check.invalid/kafka:1,upgrade.requireHealthy=false >/dev/null
  kubectl delete pod three-2 >/dev/null
  await 300 "the second pod is ready" ready 2
  kubectl rollout status --timeout 5m statefulset/three >/dev/null
  stop_load
}

scenario_grow() {
  local first n
  use grow replicas=1
  first=$(pod_ids)
  start_load
  change --set replicas=3
  for n in 1 2 3; do
    expect "members by node $n" "$(members "$n")" "1 2 3"
  done
  stop_load
  step "and back to one"
  start_load
  helm rollback grow 1 --wait --timeout 5m >/dev/null
  kubectl wait --for delete --timeout 3m pod/grow-2 pod/grow-3 >/dev/null
  expect "members" "$(members 1)" 1
  expect "the first pod" "$(pod_ids)" "$first"
  stop_load
}

scenario_witness() {
  local before
  use small replicas=2,witness.enabled=true,config.recovery.replace=auto
  await 60 "the witness is ready" ready witness-0 # Helm does not wait for a StatefulSet with OnDelete
  expect "members" "$(members 1)" "1 2 100"
  says " 2 brokers" kcat -L -b "$(address 1):9092" >/dev/null || fail "clients do not see two brokers"
  start_load
  step "node 2 loses its volumes, and replaces itself"
  lose_volumes 2 node broker
  before=$(read_all | wc -l)
  await 60 "one broker and the witness take records" has_more_than "$before"
  await 300 "the new pod is ready" ready 2
  step "so does the witness"
  lose_volumes witness-0 node
  await 300 "the new witness is ready" ready witness-0
  expect "members" "$(members witness-0)" "1 2 100"
  step "a third node takes the witness's place"
  change --set replicas=3
  change --set witness.enabled=false
  kubectl wait --for delete --timeout 3m pod/small-witness-0 >/dev/null
  expect "members" "$(members 3)" "1 2 3"
  stop_load
}

# With the manual's values for SASL.
scenario_login() {
  local client=(timeout 30 kcat -b "login-1.login-nodes.default.svc.cluster.local:9092" -t private -X security.protocol=SASL_SSL
    -X ssl.ca.location="$work/ca.crt" -X sasl.mechanisms=PLAIN -X sasl.username=app)
  sed -n '/^internal: {protocol: SASL_SSL}/,/^```/p' docs/start/kubernetes.md | sed '$d' >"$work/login.yaml"
  kubectl create secret generic kafka-users --from-literal app=right >/dev/null
  use login replicas=1 --values "$work/login.yaml"
  kubectl get secret login-tls -o 'jsonpath={.data.ca\.crt}' | base64 -d >"$work/ca.crt"
  await 60 "a wrong password is refused" says "uthentication" "${client[@]}" -X sasl.password=wrong -L
  echo hello | "${client[@]}" -X sasl.password=right -P
  expect "the record" "$("${client[@]}" -X sasl.password=right -C -e -q)" hello
}

# report shows what is known after a failure.
report() {
  local pod
  exec >&2
  step "it failed: pods, events, and the ends of the logs"
  kubectl get pods,pvc -o wide || true
  kubectl get events --field-selector type=Warning --sort-by lastTimestamp | tail -n 15 || true
  for pod in $(kubectl get pods -o name); do
    kubectl logs --all-containers --prefix --ignore-errors "$pod" | grep -v ' repeated=' | tail -n 40 || true
    kubectl exec "$pod" -- lockstep status --ready --strict || true
  done
  tail -n 5 "$work"/logs/*.log
  echo "to go on: deploy/kubernetes-check ${left[*]}"
}

run_scenarios() {
  left=("$@")
  trap report EXIT
  while ((${#left[@]})); do
    step "${left[0]}"
    "scenario_${left[0]}"
    left=("${left[@]:1}")
  done
  trap - EXIT
  step "passed: $*"
}
