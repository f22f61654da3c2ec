# For deploy/kubernetes-check: the scenario takeover, which runs the commands of this page.

takeover_page=docs/start/kubernetes.md
# Kafka 4 refuses the SCRAM of librdkafka before 2.6.1.
as_user=(-X security.protocol=SASL_PLAINTEXT -X sasl.mechanisms=PLAIN -X sasl.username=user1 -X sasl.password=for-clients)

# commands HEADING HELM runs the first commands under a heading, with HELM as the body of helm.
commands() {
  {
    echo "helm() { $2; }"
    awk -v heading="$1" 'index($0, heading) == 1 { here = 1 } here && /^```$/ { exit } inside { print } here && /^```sh$/ { inside = 1 }' "$takeover_page"
  } >"$work/step.bash"
  mkdir -p "$work/page" # they write a file
  ln -sfn "$PWD/deploy" "$work/page/deploy"
  (cd "$work/page" && bash -e "$work/step.bash")
}

# page STEP [HELM OPTIONS...] runs the commands of a step, with this machine's images and sizes.
page() {
  commands "### $1." "command helm \"\$@\" --values deploy/kubernetes/values.yaml --set-string image.repository=check.invalid/lockstep,image.tag=1 --timeout 8m ${*:2}"
}

restore_policy() { commands "### If the check refuses" false >/dev/null; }

# refused JOB TEXT STEP [HELM OPTIONS...]
refused() {
  if page "${@:3}" >"$work/refused" 2>&1; then fail "step $3 was not refused: $2"; fi
  kubectl logs --all-containers "job/lockstep-$1" >>"$work/refused" 2>&1 || true
  grep -m 1 -F "$2" "$work/refused" || fail "step $3 failed for another reason than $2: $(<"$work/refused")"
}

# stranger COMMAND... runs a client with an address of its own, as a pod has. Policies admit the machine's.
stranger() { timeout 60 ip netns exec stranger "$@"; }

start_old_broker() {
  local bits
  ip netns add stranger
  ip link add stranger type veth peer eth0 netns stranger
  ip link set stranger master cni0 up
  stranger sh -c "ip address add ${bridge%.*}.2/24 dev eth0 && ip link set eth0 up && ip route add $services via $bridge"
  start_proxy
  kubectl apply -f deploy/kubernetes/old-broker.yaml >/dev/null
  kubectl rollout status --timeout 4m statefulset/kafka-controller >/dev/null
  # Bitnami's image makes the SCRAM user when it formats the volume.
  for bits in 256 512; do
    user_configs kafka-controller-0 kafka PLAIN plain.PlainLoginModule --alter --add-config "SCRAM-SHA-$bits=[password=for-clients]" >/dev/null
  done
}

# user_tool POD CONTAINER MECHANISM MODULE CLASS OPTIONS... runs a tool of Kafka as user1.
user_tool() {
  printf '%s\n' security.protocol=SASL_PLAINTEXT "sasl.mechanism=$3" \
    "sasl.jaas.config=org.apache.kafka.common.security.$4 required username=user1 password=\"for-clients\";" |
    kubectl exec -i "$1" -c "$2" -- sh -c 'sed -n p >/tmp/client && exec "$@"' - /opt/java/bin/java -XX:TieredStopAtLevel=1 -cp '/opt/kafka/libs/*' \
      "$5" --command-config /tmp/client "${@:6}"
}

# user_configs POD CONTAINER MECHANISM MODULE OPTIONS... is kafka-configs.sh for user1, at the old bootstrap address.
user_configs() { user_tool "${@:1:4}" kafka.admin.ConfigCommand --bootstrap-server kafka:9092 --entity-type users --entity-name user1 "${@:5}"; }

# old_commits prints each partition with the offset that the group has last committed to the old broker itself.
old_commits() {
  user_tool kafka-controller-0 kafka PLAIN plain.PlainLoginModule org.apache.kafka.tools.consumer.group.ConsumerGroupCommand \
    --bootstrap-server 127.0.0.1:9092 --timeout 60000 --describe --group readers | awk '$2 == "numbers" && $4 ~ /^[0-9]+$/ { print $3, $4 }'
}

# wrongly_again COMMITS LAST has lines of NUMBER PARTITION OFFSET that were read twice. It prints those that were
# committed to the old broker, or came after the number LAST.
wrongly_again() { awk -v last="$2" 'NR == FNR { committed[$1] = $2; next } $3 < committed[$2] || $1 > last' "$1" -; }

enforce_policies() {
  deploy/kubernetes/enforce-policies "$work/api.crt" "$work/tokens.csv" >"$work/logs/policies.log" 2>&1 &
  enforcer=$!
}

ignore_policies() {
  kill "$enforcer"
  wait "$enforcer" || true
  nft delete table ip policies
}

old_address() { kubectl get pod kafka-controller-0 -o 'jsonpath={.status.podIP}'; }

old_logs() { cat "$(volume_dir data-kafka-controller-0)"/data/numbers-*/*.log | cksum; }

group_has_more_than() { (($(sort -u "$work/consumed" | wc -l) > $1)); }

# goes_on waits until the group has read what the producer writes from now on.
goes_on() { await 240 "the clients go on" group_has_more_than $(($(read_all | wc -l) + 100)); }

# broker_signal POD SIGNAL
broker_signal() {
  local id
  id=$(kubectl get pod "$release-$1" -o 'jsonpath={.status.initContainerStatuses[?(@.name=="broker")].containerID}')
  ctr --namespace k8s.io task kill --signal "$2" "${id#*//}"
}

scenario_takeover() {
  local via=(-b kafka.default.svc.cluster.local:9092 "${as_user[@]}") consumer before joined grown
  need nft python3
  uninstall
  release=lockstep written=0
  start_old_broker
  await 60 "the old broker takes records" sh -c "echo before | timeout 20 kcat -P -t direct ${via[*]}"
  start_load
  kcat -G readers -E -u "${via[@]}" -X auto.offset.reset=earliest -f '%s %p %o\n' numbers \
    >"$work/consumed" 2>"$work/logs/consumer.log" &
  consumer=$!
  goes_on

  step "settings that would be lost are named"
  refused takeover-check "would not keep the old broker's settings" 1
  restore_policy
  kubectl logs job/lockstep-takeover-check | awk '/^---/ { inside = !inside; next } inside' |
    sed 's/COPY_FROM_THE_OLD_BROKER/User:inter_broker_user;User:user1/' >"$work/kept.yaml"
  cat "$work/kept.yaml"
  expect "the values to add" "$(grep -c -e 'log.retention.ms: "-1"' -e 'offsets.retention.minutes: "525600"' -e StandardAuthorizer -e 'user1;User:ANONYMOUS' "$work/kept.yaml")" 4

  step "a policy that is not enforced is found out"
  refused takeover-check "does not keep other pods" 1 --values "$work/kept.yaml"
  enforce_policies
  step "so is one that admits all"
  restore_policy
  kubectl get networkpolicy kafka -o yaml | sed 's/^  name: kafka$/  name: second/' | kubectl create -f - >/dev/null
  refused takeover-check "NetworkPolicy second lets clients reach" 1 --values "$work/kept.yaml"
  kubectl delete networkpolicy second >/dev/null
  restore_policy
  stranger kcat -L -b "$(old_address):9092" "${as_user[@]}" >/dev/null || fail "the refusals have shut clients out"

  step "1. take over"
  page 1 --values "$work/kept.yaml"
  kubectl logs --selector app.kubernetes.io/component=takeover --tail -1
  await 120 "the group's member joins again" awk '/assigned:/ { n++ } END { exit n < 2 }' "$work/logs/consumer.log"
  goes_on
  joined=$(sort -n "$work/consumed" | awk 'END { print $1 }')
  old_commits >"$work/commits"
  expect "partitions with a commit at the old broker" "$(wc -l <"$work/commits")" 6
  says "lockstep-1.lockstep-nodes" kcat -L "${via[@]}" >/dev/null || fail "the old bootstrap address does not lead to node 1"
  says dGhlLW9sZC1icm9rZXItMQ kcat -L -d metadata "${via[@]}" >/dev/null || fail "the cluster id has changed"
  ! stranger timeout 5 bash -c ": </dev/tcp/$(old_address)/9092" || fail "a client reaches the old pod"
  step "without the policy, a client that begins at the old pod is sent to the node"
  ignore_policies
  echo after | stranger kcat -P -t direct -b "$(old_address):9092" "${as_user[@]}"
  enforce_policies
  refused pre-upgrade "needs other brokers that have everything" 3

  step "2. grow"
  echo 'broker: {config: {log.retention.ms: 1000}}' >"$work/shorter.yaml"
  refused takeover-check 'log.retention.ms: "-1"' 2 --values "$work/shorter.yaml"
  expect "members after the refusal" "$(members 1)" 1
  page 2
  grown=$(helm get metadata lockstep | awk '$1 == "REVISION:" { print $2 }')
  expect "members" "$(members 3)" "1 2 3"
  goes_on
  step "the exchange is refused while a broker lacks records"
  broker_signal 3 STOP
  goes_on
  refused pre-upgrade "do not stop the broker of node 1" 3 --set upgrade.requireHealthy=false,upgrade.timeout=5s
  broker_signal 3 CONT

  step "3. exchange"
  page 3
  kubectl wait --for delete --timeout 2m pod/kafka-controller-0 >/dev/null
  before=$(old_logs)
  says pre-rollback helm rollback lockstep "$grown" --timeout 2m >/dev/null || fail "a rollback has led node 1 to the old broker"
  says "was exchanged" kubectl logs --all-containers --ignore-errors job/lockstep-pre-rollback >/dev/null || fail "the Job does not say why"
  ((${before#* } > 0)) || fail "the old broker's records are gone"
  goes_on
  stop_load
  expect "the old broker's records" "$(old_logs)" "$before"
  expect "records of the client at the old pod" "$(timeout 60 kcat -C -e -q -t direct "${via[@]}" | sort | xargs)" "after before"
  says SCRAM-SHA-512 user_configs lockstep-3 broker SCRAM-SHA-256 scram.ScramLoginModule --describe || fail "the SCRAM user cannot log in"
  user_tool lockstep-3 broker PLAIN plain.PlainLoginModule kafka.admin.ConfigCommand --bootstrap-server kafka:9092 \
    --describe --all --topic numbers | grep ' retention.ms=-1' || fail "the topic has lost its retention"
  await 120 "the group has read everything" group_has_more_than $((written - 1))
  kill "$consumer"
  wait "$consumer" || true
  ignore_policies
  # At the takeover a member reads again what it could not commit before it joined again. Nothing else comes twice.
  sort -n "$work/consumed" | uniq -d >"$work/again"
  expect "other records that the group has read again" "$(wrongly_again "$work/commits" "$joined" <"$work/again" | wc -l)" 0
  echo "the group has read all, and $(wc -l <"$work/again") again that it had not committed at the takeover"

  step "the way back gives the Services their selectors"
  commands "### Undo the migration" "cat deploy/kubernetes/old-broker.yaml" >/dev/null
  expect "the clients' Service" "$(kubectl get service kafka -o 'jsonpath={.spec.selector.*} {.spec.ports[0].targetPort}')" "kafka kafka kafka client"
}
