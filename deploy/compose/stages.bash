# The stages of deploy/compose-move-check from the move on. Each leaves the applications running, and
# those after the move can be repeated.
# shellcheck disable=SC2154 # the check sets dir, project and the pages

compose() { as_operator 1 docker compose --progress quiet "$@"; }
node_of() { on "$1" docker ps --quiet --filter label=com.docker.compose.service=lockstep; }
is_healthy() { as_operator 1 sudo lockstep status --wait 8m >"$dir/status" || fail "the cluster is not healthy: $(<"$dir/status")"; }

commit() {
  as_operator 1 git add "$@"
  as_operator 1 git -c user.name=shop -c user.email=shop@shop.example commit --quiet --message release
}

# latecomer starts an application that knows only bus:9092, and notes its 100 records.
latecomer() {
  compose run --rm --no-deps -T producer /opt/apps/run latecomer "$(date +%s)" >"$dir/latecomer" </dev/null
  (($(acknowledged "$dir/latecomer" | wc -l) == 100)) || fail "a new producer cannot write: $(tail -n 3 "$dir/latecomer")"
  acknowledged "$dir/latecomer" | cut -f 3 >>"$dir/latecomers"
}

stage_init() {
  on 1 rm -rf lockstep-cluster /etc/lockstep
  on 1 install "$home/lockstep" /usr/local/bin
  follow "$move_page" '/move\.sh/,$d'
}

# move_fails TEXT expects move.sh to say the text, and to leave the project as it was.
move_fails() {
  if as_operator 1 sh lockstep-cluster/node-1/move.sh --without-doctor >"$dir/said" 2>&1 </dev/null; then fail "move.sh succeeds"; fi
  grep -e "$1" "$dir/said" || fail "move.sh does not say \"$1\": $(<"$dir/said")"

  [[ $(compose config --services) != *lockstep* && -z $(node_of 1) ]] || wrong "the project still has a node"
  check_neighbours
}

stage_port_taken() {
  local before
  before=$(broker_has '{{.Id}} {{.State.StartedAt}}')
  on 1 docker rm --force stranger >/dev/null 2>&1
  on 1 docker run --detach --name stranger --publish 9092:80 "$kafka_image" sleep infinity >/dev/null

  move_fails "9092 failed"
  on 1 docker rm --force stranger >/dev/null
  [[ $(broker_has '{{.Id}} {{.State.StartedAt}}') == "$before" ]] || wrong "the broker was restarted"
}

# No trial foresees a setting that Kafka refuses.
stage_broker_fails() {
  local override=lockstep-cluster/node-1/compose.override.yaml
  as_operator 1 sed -i '/KAFKA_NUM_IO_THREADS/d; s/^\( *\)BEHIND_LOCKSTEP:.*/&\n\1KAFKA_NUM_IO_THREADS: many/' $override
  move_fails "the migration is rolled back, and"
  as_operator 1 sed -i /KAFKA_NUM_IO_THREADS/d $override
}

stage_move() { follow "$move_page" '/move\.sh/,/members set/!d; /members set/d'; }

# The move while four producers of transactions write to the published port of the case no-volume.
stage_move_under_commits() {
  local topic input producers
  [[ -n ${LEDGER_PYTHON:-} ]] || fail "set LEDGER_PYTHON to a Python of the machines that has confluent-kafka"
  for topic in debit:4 credit:4 idle:100; do
    compose run --rm --no-deps -T producer /opt/apps/run create "${topic%:*}" "${topic#*:}" </dev/null
  done

  mkfifo "$dir/commits.input"
  on 1 "$LEDGER_PYTHON" -c "$(<e2e/compat/python/ledger.py)" localhost:19700 <"$dir/commits.input" >"$dir/commits" 2>&1 &
  producers=$!
  exec {input}>"$dir/commits.input"
  await 180 "the producers of transactions are busy" grep -qsx busy "$dir/commits"

  stage_move
  exec {input}>&-
  wait "$producers" || wrong "the producers of transactions: $(<"$dir/commits")"
  tail -n 1 "$dir/commits"
  rm "$dir/commits.input"
}

stage_join() {
  local taken said n
  follow "$move_page" '/members set/,$!d'
  check_neighbours
  check_listeners

  taken=$(as_operator 1 git ls-files --others --exclude-standard)
  [[ -z $taken ]] || wrong "git add --all would take $taken"
  said=$(as_operator 1 lockstep init update)
  [[ $said != *wrote* ]] || wrong "lockstep init update changes the override of an unchanged project"
  for n in 2 3; do on $n rm -rf "node-$n"; done
}

has_loaded() {
  on "$1" docker logs "$(node_of "$1")" 2>&1 | grep 'loaded segment files.*numbers' || wrong "the broker of kafka-$1 got no segment files"
}

stage_segments() {
  has_loaded 2
  has_loaded 3
}

stage_segments_of_exchange() { has_loaded 1; }

stage_pull() {
  compose pull || wrong "docker compose pull fails on kafka-1"
  on 2 docker compose --file /etc/lockstep/compose.yaml pull lockstep || wrong "docker compose pull fails on kafka-2"
}

# The release drops a service that depends on the broker, adds another, and changes the broker's command.
stage_release() {
  local old new
  old=$(sed -n 's/^  \(mailer.*\):$/\1/p' "$project/compose.yaml")
  new=mailer-$(date +%s)
  as_operator 1 sed -i "s/^  $old:/  $new:/; /RELEASE=/d; s,^  bus:,&\n    command: [env\, RELEASE=$new\, /etc/kafka/docker/run]," compose.yaml
  commit compose.yaml
  [[ $(<"$dir/case") == upgrade ]] || compose config --quiet || wrong "Compose refuses the new release"

  follow "$project_page"
  check_neighbours
  is_healthy
  [[ -z $(container "$old") && -n $(container "$new") ]] || wrong "$new has not replaced $old"
  [[ -e $dir/old-broker-stopped || $(broker_has '{{.Config.Cmd}}') == *"$new"* ]] || wrong "the broker has its old command"
}

stage_broker_down() {
  is_healthy
  compose stop --timeout 120 bus
  compose restart --no-deps producer consumer
  applications_go_on
  [[ -z $(container bus) ]] || fail "the broker has been started"

  compose start bus
  latecomer # as in a crash loop, the name has a second address that refuses
  check_neighbours
  is_healthy
}

# bypass starts the broker from the user's files alone, and writes to it. Running applications stay with the other nodes.
bypass() {
  compose up --detach --no-deps --remove-orphans --timeout 120 bus
  [[ -z $(node_of 1) ]] || fail "the override is still read"
  await 300 "the broker's container is healthy" broker_is_healthy
  latecomer
}

has_saved() { [[ $(as_operator 1 sudo lockstep saved) == *numbers* ]]; }

produce_saved() {
  await 300 "the node has saved what was written past it" has_saved
  is_healthy
  as_operator 1 sudo lockstep saved produce numbers
  check_neighbours
  stage_read
}

stage_forgotten() {
  is_healthy
  as_operator 1 git checkout .env
  bypass

  follow "$project_page"
  produce_saved
}

# The override is deleted, and the broker then writes into its container.
stage_forgotten_elsewhere() {
  is_healthy
  as_operator 1 rm -f compose.override.yaml
  bypass
  if as_operator 1 lockstep init update; then fail "lockstep init update lets the container go, with its records"; fi

  page_text "$project_page" | sed -n '/^# with the service kafka/,/^```/{/^[#`]/d; s/ kafka\b/ bus/; p}' >"$dir/rescue"
  as_operator 1 bash -e -o pipefail -c "$(<"$dir/rescue")" </dev/null
  follow "$project_page"
  await 300 "the node rebuilds the topic" as_operator 1 sudo lockstep rebuild numbers --force
  produce_saved
}

stage_down_and_up() {
  compose down --timeout 120
  follow "$project_page"
  check_neighbours
  is_healthy
}

stage_released_move() {
  if [[ -z ${RELEASED:-} ]]; then
    mkdir -p "$dir/released"
    git archive "$released" | tar -x -C "$dir/released"
    make -C "$dir/released" build
  fi
  on 1 install /dev/stdin /usr/local/bin/lockstep <"${RELEASED:-$dir/released/bin/lockstep}"

  git show "$released:${move_page%#*}" >"$dir/released-page.md"
  follow "$dir/released-page.md#${move_page#*#}"
  check_neighbours
}

stage_upgrade() {
  local n
  give_program "$dir/program"
  follow "$upgrade_page"

  for n in 1 2 3; do
    on $n docker cp "$(node_of $n):/usr/local/bin/lockstep" - | tar -xO | cmp - "$dir/program" || wrong "the node of kafka-$n has the old program"
  done
  check_neighbours
}
