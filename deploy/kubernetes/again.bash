# For deploy/kubernetes-check: the scenarios in which an installation or an upgrade is repeated.

# Under a quota, and with the user that a platform would assign.
scenario_refused() {
  local rules='{"podLabels": {"team": "data"}, "podSecurityContext": {"runAsUser": 5000, "fsGroup": 5000}}'
  sed -n '/^platformAssignsUser/,/^```/p' docs/start/kubernetes.md | sed '$d' >"$work/assigned.yaml"
  uninstall
  release=
  kubectl create quota team --hard limits.cpu=40 >/dev/null
  use quota replicas=1,node.resources.limits.cpu=2,broker.resources.limits.cpu=2,upgrade.timeout=1m --values "$work/assigned.yaml" --set-json "$rules"
  start_load

  step "another size is refused before any Job"
  says "broker.storage: the StatefulSet" change --set replicas=2,broker.storage.size=200Gi >/dev/null || fail "the size was not refused"
  expect "nodes that were let in" "$(lockstep members list | grep -c awaited || true)" 0

  step "Kubernetes refuses the StatefulSet after the Job, and the upgrade is repeated"
  if change --set replicas=2,node.resources.requests.cpu=3 2>"$work/refused"; then fail "a request above the limit was accepted"; fi
  expect "nodes that were let in" "$(lockstep members list | grep -c awaited || true)" 1
  change --set replicas=2
  expect "members" "$(members 2)" "1 2"
  stop_load
  kubectl delete quota team >/dev/null
}

scenario_again() {
  local values='external.enabled=true,external.insecure=true,external.host=again-{id}.again-nodes.default.svc.cluster.local' away
  use again "$values"
  kubectl get secret again-tls -o 'jsonpath={.data.ca\.crt}' | base64 -d >"$work/ca.crt"
  start_load
  stop_load

  step "a new installation has two empty pods, and the volume of the third attaches late"
  away=$(volume_dir node-again-1)
  uninstall
  kubectl delete pvc {node,broker}-again-{2,3} --timeout 3m >/dev/null
  kubectl wait --for delete --timeout 3m pod/again-1 >/dev/null
  mv "$away" "$away.away"
  helm install again deploy/helm/lockstep --values deploy/kubernetes/values.yaml --set "$values" >/dev/null
  await 240 "pod 2 waits" says "waiting for node 1" kubectl logs again-2
  await 120 "pod 3 waits" says "waiting for node 1" kubectl logs again-3
  ! kubectl wait --for condition=Ready --timeout 45s pod/again-2 2>/dev/null || fail "the empty pods have started a second cluster"
  mv "$away.away" "$away"

  step "node 1 has everything, for a client with the old CA"
  await 300 "pod 1 runs" lockstep version
  blocks lost-majority 1 | sed s/kafka/again/g | enter
  printed "node 1 is a cluster of its own now"
  await 240 "pod 1 is ready" ready 1
  await 120 "the topic has the numbers from 1 to $written" has_all -b "$(address 1):9094" -X security.protocol=SSL -X ssl.ca.location="$work/ca.crt"
}
