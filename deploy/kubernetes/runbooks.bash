# For deploy/kubernetes-check: the scenarios that run the commands of the runbooks, as their pages have them.

# kafka VALUES [OPTIONS...] installs the release that the pages name, on new volumes.
kafka() {
  uninstall
  release=
  kubectl delete pvc --selector app.kubernetes.io/name=lockstep,app.kubernetes.io/instance=kafka --timeout 3m >/dev/null
  use kafka "$@"
}

# blocks PAGE [N] prints the Nth block of commands in a runbook's section on Kubernetes, or else their number.
blocks() {
  sed -n '/^## In Kubernetes/,$p' "docs/operating/$1.md" |
    awk -v n="${2:-}" '/^```sh/ { inside = ++count == n; next } /^```/ { inside = 0 } inside; END { if (!n) print count }'
}

# enter runs its input as a reader would: a line that fails does not stop the next. $work/entered has the output.
enter() {
  local script
  script=$(cat)
  [[ -n $script ]] || fail "the page lacks these commands"
  mkdir -p "$work/page" # they write files
  ln -sfn "$PWD/deploy" "$work/page/deploy"
  (cd "$work/page" && timeout 420 bash -c "$script") >"$work/entered" 2>&1
}

# runbook PAGE N [SURVIVOR] wants the block to succeed.
runbook() { blocks "$1" "$2" | sed "s/^n=1\$/n=${3:-1}/" | enter || fail "block $2 of $1 has failed: $(<"$work/entered")"; }

printed() { grep -m 1 -F "$1" "$work/entered" || fail "the commands have not printed $1: $(<"$work/entered")"; }

volume_of() { kubectl get pvc "$1" -o 'jsonpath={.spec.volumeName}'; }

volume_dir() { kubectl get pv "$(volume_of "$1")" -o 'jsonpath={.spec.local.path}'; }

size_of() { kubectl get pvc "$1" -o 'jsonpath={.spec.resources.requests.storage}'; }

retained() { expect "the old volume" "$(kubectl get pv "$1" -o 'jsonpath={.spec.persistentVolumeReclaimPolicy}')" Retain; }

count_is() { (($(timeout 60 kcat -C -e -q -b "$(address 1):9092" -t "$1" | wc -l) == $2)); }

lacks_topic() { kcat -L -b "$(address 1):9092" >"$work/topics" && ! grep "\"$1\"" "$work/topics"; }

# strand POD binds it to a Node that has no kubelet, which is how Kubernetes sees a dead machine.
strand() {
  kubectl cordon check
  kubectl delete pod "$1"
  await 60 "the pod is made again" kubectl get pod "$1"
  kubectl create --validate=false -f - <<END
{"apiVersion": "v1", "kind": "Node", "metadata": {"name": "dead"}, "spec": {"unschedulable": true}}
{"apiVersion": "v1", "kind": "Binding", "metadata": {"name": "$1"}, "target": {"kind": "Node", "name": "dead"}}
END
  kubectl uncordon check
  kubectl delete pod "$1" --wait=false # as Kubernetes does after five minutes
}

# full_stop prints the manual's block of commands that deletes all pods.
full_stop() {
  awk '/^```/ { if (block ~ /requireHealthy=false/ && block ~ /kubectl delete pod/) { printf "%s", block; exit } block = ""; next }
    { block = block $0 "\n" }' docs/operating/upgrade.md docs/start/kubernetes.md
}

scenario_fullstop() {
  local before
  kafka replicas=2,witness.enabled=true
  before=$(pod_ids)
  start_load
  full_stop | sed 's/=TAG/=2/; s/$/ || exit/' | enter || fail "the full stop has failed: $(<"$work/entered")"
  expect "pods that were not restarted" "$(pod_ids | grep -cFx "$before" || true)" 0
  stop_load
}

scenario_disk() {
  local before topic
  expect "blocks of full-disk" "$(blocks full-disk)" 3
  kubectl create secret generic kafka-backup --from-literal backup.key="$(openssl rand -hex 32)" >/dev/null
  echo '{"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "share"},
    "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}}' | kubectl create -f - >/dev/null
  kafka backup.to=/share,backup.existingSecret=kafka-backup,config.topics.retention_check_interval=2s \
    --set-json 'extraVolumes=[{"name": "share", "persistentVolumeClaim": {"claimName": "share"}}]' \
    --set-json 'node.extraVolumeMounts=[{"name": "share", "mountPath": "/share"}]'
  start_load

  step "the volumes grow, and no pod restarts"
  before=$(pod_ids)
  runbook full-disk 1
  kubectl rollout status --timeout 2m statefulset/kafka >/dev/null
  expect "the pods" "$(pod_ids)" "$before"
  lose_volumes 2 broker
  expect "a new claim" "$(size_of broker-kafka-2)" 200Gi
  healthy

  step "one topic gives up its records, and is deleted"
  for topic in clicks orders; do
    seq 2 | kcat -P -b "$(address 1):9092" -t "$topic"
  done
  blocks full-disk 2 | sed s/86400000/1000/ | enter || fail "$(<"$work/entered")" # a second in place of a day
  await 120 "the records of clicks have expired" count_is clicks 0
  count_is orders 2 || fail "another topic has lost records"
  runbook full-disk 3
  await 60 "clicks is deleted" lacks_topic clicks

  step "a deleted topic returns"
  lockstep backup now
  blocks full-disk 3 | sed s/clicks/orders/ | enter
  await 60 "the backup has the deletion" says deleted lockstep backup list --topic orders
  sed -n 's/^\$ sudo \(.*\)/kubectl exec kafka-1 -- \1 || exit/p' docs/operating/deleted-topic.md | enter || fail "$(<"$work/entered")"
  printed identical
  count_is orders 2 || fail "the topic lacks records"
  stop_load
}

scenario_machine() {
  local before
  expect "blocks of lost-machine" "$(blocks lost-machine)" 2
  kafka replicas=3
  start_load

  step "the Node of a machine that runs is not deleted"
  runbook lost-machine 1
  kubectl get node check >/dev/null

  step "a machine is dead, and the volumes move with its pod"
  strand kafka-2 >/dev/null
  runbook lost-machine 1
  await 300 "the pod is ready on another machine" ready 2

  step "only the node's volume is lost"
  before=$(volume_of broker-kafka-2)
  lose_volumes 2 node
  await 120 "the cluster says what to do" says "members replace 2" lockstep status
  runbook lost-machine 2
  printed "tolerates 1 failure"
  retained "$before"
  stop_load
}

scenario_majority() {
  local before
  expect "blocks of lost-majority" "$(blocks lost-majority)" 3
  need nft python3
  kafka replicas=2,witness.enabled=true
  await 60 "the witness is ready" ready witness-0
  start_load
  stop_load
  enforce_policies

  step "beside a majority the recovery is refused, and no volume goes"
  before=$(volume_of broker-kafka-1)
  runbook lost-majority 1 2
  printed "nothing was changed: a pod is ready"
  blocks lost-majority 1 | sed 's/^n=1$/n=2/; s/"Ready"/"Never"/' | enter # as if the majority returned just after that look
  printed "a majority of its 3 voters"
  if (runbook lost-majority 2 2) 2>/dev/null; then fail "the commands went on after the refusal"; fi
  printed false
  expect "the volume of pod 1" "$(volume_of broker-kafka-1)" "$before"
  healthy

  step "node 1 and the witness are lost, and node 2 is recovered"
  lose_volumes 1 node broker
  lose_volumes witness-0 node
  before=$(volume_of broker-kafka-1)
  await 120 "no pod is ready" kubectl wait --for=condition=Ready=false pod/kafka-2 --timeout 5s
  runbook lost-majority 1 2
  printed "node 2 is a cluster of its own now"
  runbook lost-majority 2 2
  retained "$before"
  runbook lost-majority 3 2
  printed "tolerates 1 failure"
  expect "members" "$(members 1)" "1 2 100"
  ignore_policies
  start_load
  stop_load
}
