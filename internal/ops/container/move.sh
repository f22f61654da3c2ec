#!/bin/sh
# Puts the node in front of the broker. Clients pause while the broker restarts. Arguments are passed to lockstep doctor.
# Written by lockstep init. Run it as the user who runs docker compose.
set -eu

# Values that lockstep init detected.
project=@project@
project_dir=@project_dir@
# The broker's service, or the name of its container if it has no Compose file.
service=@service@
# The Compose file to install (the override), its name in this script's folder, and a copy outside the project.
file=@file@
source=@source@
override_copy=@override_copy@
# The line that .env needs, if any.
env_line=@env_line@
# The node's configuration and image.
config=@config@
image=@image@
# The file of secrets that the broker's container mounts, if any.
secrets=@secrets@
# The directory that receives the log directories which are not on a volume. Empty if there are none.
copies=@copies@
# The start command that lockstep init assumed for the image.
assumed_command=@assumed_command@

# Each of these is "yes" or empty.
start_is_assumed=@start_is_assumed@
has_compose_file=@has_compose_file@
removes_itself=@removes_itself@
needs_rollback_file=@needs_rollback_file@
on_host_network=@on_host_network@
image_is_in_registry=@image_is_in_registry@

# Commands with this machine's flags. original_compose runs docker compose on the user's own files.
original_compose() { docker compose --project-name "$project" @project_flags@ "$@"; }
lockstep_doctor() { root lockstep doctor --config "$config" --cut-off="$cut_off" @doctor_flags@ "$@"; }
run_relay() { docker run --rm --network none "$@" @relay_options@ "$(inspect '{{.Image}}')" @relay_command@; }
try_node() { original_compose --file "$file.new" @node_trial@; }
node_is_unused() { compose @unused_check@; }

# Lists. Each runs the command in its arguments once for each of its items.
# The files that the broker's new container mounts.
each_mounted_file() { @mounted_files@; }
# The directories between a mount and a log directory in it.
each_inner_dir() { @inner_dirs@; }
# The source and the target of the mounts with records.
each_kept_mount() { @kept_mounts@; }
# The log directories that have a meta.properties.
each_log_dir() { @log_dirs@; }
# The directories that are not on a volume, and the log directories inside them.
each_copied_dir() { @copied_dirs@; }
each_copied_log_dir() { @copied_log_dirs@; }
# The commands that run in the old container before it stops.
each_preparation() { @preparations@; }

rollback_docs=docs/start/compose.md#the-way-back
rerun_init="so nothing is changed: run lockstep init again while the broker runs, without --offline"

fail() {
  printf '%s\n' "${0##*/}: $*" >&2
  exit 1
}

root() { if [ "$(id -u)" = 0 ]; then "$@"; else sudo "$@"; fi; }

# compose runs docker compose with the override.
compose() { original_compose --file "$file" "$@"; }

inspect() { docker inspect --format "$1" "$old"; }

# old_container_mark prints a comment for $file with the old container's id and start time. It fails if the container is gone.
old_container_mark() { inspect '# It replaces {{.Id}} {{.State.StartedAt}}'; }

# container prints the id of a service's container. docker compose ps --all would also list one-off containers.
container() {
  docker ps --all --quiet --no-trunc --filter "label=com.docker.compose.project=$project" \
    --filter label=com.docker.compose.oneoff=False --filter "label=com.docker.compose.service=$1"
}

# from_folder prints a Compose file of this script's folder, with the old container's host name.
from_folder() { sed "s/LOCKSTEP_OLD_HOSTNAME/$host/g" "$folder/$1"; }

start_both() { compose up --detach --no-deps --timeout 120 "$service" lockstep; }

# check verifies, before anything is stopped, that the running container matches the generated files.
check() {
  if [ -n "$has_compose_file" ]; then
    old=$(original_compose ps --quiet "$service")
    [ -n "$old" ] || fail "the broker does not run in this project, $rerun_init"
  else
    old=$service
  fi
  host=$(inspect '{{.Config.Hostname}}')

  [ -e "$config" ] || fail "run lockstep init install first"
  if [ -n "$image_is_in_registry" ]; then
    docker image inspect "$image" >/dev/null 2>&1 || docker pull "$image"
  else
    docker image inspect "$image" >/dev/null || fail "run lockstep init install first"
  fi

  if [ -n "$env_line" ] && [ -e .env ] && [ ! -w .env ]; then
    fail "$PWD/.env needs a COMPOSE_FILE line but is not writable, so nothing is changed: run this as a user who may write it"
  fi

  if [ -n "$start_is_assumed" ]; then
    started=$(inspect '{{.Path}}{{range .Args}} {{.}}{{end}}')
    [ "${started#/__cacert_entrypoint.sh }" = "$assumed_command" ] || fail "the container's start command differs from the one that lockstep init assumed, $rerun_init"
  fi

  each_inner_dir check_is_no_volume
  each_log_dir check_has_records
  each_kept_mount check_is_mounted
}

# The image may declare a volume inside the user's mount, and the records would then be on that volume.
check_is_no_volume() {
  if inspect '{{range .Mounts}}{{println .Destination}}{{end}}' | grep -Fqx -e "$1"; then
    fail "$1 is a volume that the Compose file does not name, $rerun_init"
  fi
}

has_records() { docker cp "$old:$1/meta.properties" - >/dev/null; }

check_has_records() { has_records "$1" || fail "the broker's records are not in $1 of its container, $rerun_init"; }

# check_is_mounted SOURCE TARGET
check_is_mounted() {
  inspect '{{range .Mounts}}{{or .Name .Source}} {{println .Destination}}{{end}}' | grep -Fqx -e "$1 $2" ||
    fail "the running container does not mount $1 as the Compose file says, and a new container would not have the records, so nothing is changed: make the Compose file agree with docker inspect"
}

# doctor also scans the topics while clients are still served, so that the node has to read only newer records.
doctor() {
  [ "${1-}" != --without-doctor ] || return 0

  (cd "$caller_dir" && lockstep_doctor "$@") ||
    fail "lockstep doctor has failed, so nothing is changed: follow its advice, or run this with --without-doctor"
}

# prepare writes the new Compose file under a temporary name.
prepare() {
  if [ -n "$copies" ]; then # only root can preserve the owner of the records
    [ ! -e "$copies" ] || fail "$copies exists, so nothing is changed: move it away"
    root rm -rf "$copies.part"
    root mkdir -p -m 700 "$copies.part"
  fi

  trap 'rm -f "$file.new"' EXIT
  (umask 077 && { from_folder "$source" && old_container_mark; } >"$file.new")
  original_compose --file "$file.new" config --quiet
}

# try_containers tests the ports, DNS names and permissions while the broker still serves. Containers of docker compose run get no
# aliases, so no client connects to them.
try_containers() {
  uid=
  if [ -n "$secrets" ]; then
    uid=$(docker top "$old" -ww -o pid,uid,args | awk 'NR > 1 { uid = $2 } /kafka\.Kafka|SupportedKafka/ { exit } END { print uid }')
    [ -n "$uid" ] || fail "docker top does not show the broker's user, so nothing is changed: start the broker"
    root chown "$uid" "$secrets" # a start script that switches user loses the node's group
  fi

  if [ -z "$on_host_network" ]; then
    each_mounted_file check_is_installed
    try_broker || fail "the broker's new container cannot run, so nothing is changed: fix the cause above"
  fi

  try_node </dev/null ||
    fail "the node's container cannot run, so nothing is changed: fix the cause above. If a port is taken, free it. Or run lockstep init with a new --dir, which picks another port; init install then needs --force"
}

# Docker would create a missing file as a directory.
check_is_installed() { [ -f "$1" ] || fail "$1 is missing: run lockstep init install first"; }

# try_broker runs the relay in the broker's image as Kafka's user. It gets none of the broker's volumes.
try_broker() {
  if [ -n "$uid" ]; then
    run_relay --userns host --user "$uid" # docker top shows the uid on the host
  else
    run_relay
  fi
}

# replace stops the old container and starts the new ones. If it fails, undo runs.
replace() {
  each_preparation docker exec "$old"

  node_started=
  trap undo EXIT
  stop_old
  [ -z "$copies" ] || copy_out

  mv "$file.new" "$file"
  compose up --no-start --no-deps "$service" lockstep
  node_started=yes
  start_both
  await_node
  trap - EXIT
}

# decide_cut_off checks whether root can reach this Docker daemon, which lockstep cut-off needs. doctor and stop_old must use the
# same answer, because without a cut-off doctor fails if stopping the broker could lose a commit.
decide_cut_off() {
  cut_off=false
  if root docker inspect "$old" >/dev/null 2>&1; then cut_off=true; fi
}

# stop_old disconnects the clients first, because Kafka may lose the markers of a transaction that commits during its shutdown.
stop_old() {
  if [ "$cut_off" = true ]; then
    root lockstep cut-off --config "$config" docker stop -t 120 "$old"
  else
    docker stop -t 120 "$old"
  fi
}

# copy_out saves the log directories which would be deleted with the container.
copy_out() {
  each_copied_dir copy_dir_out
  [ -e "$file.new" ] || fail "the records were not copied"
  each_copied_log_dir check_is_copied

  root mv "$copies.part" "$copies"
  sync
}

# A pipe hides the failure of its first command, so removing $file.new signals that failure. The /. makes cp follow a symlink.
copy_dir_out() {
  root mkdir -p "$copies.part$1"
  { read_from_old "$1/." || rm -f "$file.new"; } | root tar -x --numeric-owner -p -C "$copies.part$1"
}

read_from_old() {
  if [ -n "$has_compose_file" ]; then original_compose cp "$service:$1" -; else docker cp "$old:$1" -; fi
}

check_is_copied() { root test -f "$copies.part$1/meta.properties" || fail "the records were not copied"; }

# await_node waits until the node is ready. If the broker has no topics, the node needs the other machines first, so the wait ends
# early. The broker may exit at first, until the old broker's ZooKeeper session has expired.
await_node() {
  began=$(date +%s) last=
  until output=$(compose exec -T lockstep lockstep status --ready </dev/null 2>&1); do
    case $output in *"no topic to take over"*) break ;; esac
    took=$(($(date +%s) - began))
    [ "$took" -lt "$limit" ] || fail "the node is not ready after MOVE_TIMEOUT=$limit seconds: $output"

    now=$(docker inspect --format '{{.State.Status}} {{.RestartCount}}' "$(container "$service")" "$(container lockstep)")
    if [ "$took" -ge 60 ] && { [ "$now" != "${last:-$now}" ] || echo "$now" | grep -qv '^running '; }; then
      fail "the broker or the node keeps exiting"
    fi
    last=$now
    sleep 2
  done
}

# make_permanent keeps the old container from restarting, makes Compose load $file, and saves a copy of $file.
make_permanent() {
  if [ -z "$has_compose_file" ] && [ -z "$removes_itself" ] && old_container_mark >/dev/null 2>&1; then
    docker update --restart no "$old"
  fi

  register
  root install -m 600 -o "$(id -u)" "$file" "$override_copy" ||
    echo "warning: the override has no copy: run sudo lockstep init install to make one"
}

# register makes Compose read $file, keeps it out of git, and says what it changes. lockstep init update runs it too, with
# only $file and $env_line.
register() {
  if [ -n "$env_line" ] && [ "$(grep -s '^COMPOSE_FILE=' .env | tail -n 1)" != "$env_line" ]; then
    printf '\n%s\n' "$env_line" >>.env
    printf '%s\n' "added to $PWD/.env: $env_line"
    if git ls-files --error-unmatch .env >/dev/null 2>&1; then
      echo "warning: git tracks .env, and without that line clients bypass the node. Run lockstep init update after each checkout or stash."
    fi
  fi

  if list=$(git rev-parse --git-path info/exclude 2>/dev/null); then
    pattern="/$(git rev-parse --show-prefix | sed 's/[][*?\\]/\\&/g')${file##*/}*"
    if ! grep -Fqsx -e "$pattern" "$list" && mkdir -p "${list%/*}" && printf '\n%s\n' "$pattern" >>"$list"; then
      printf '%s\n' "added to $list, because the file may hold passwords: $pattern"
    fi
    if git ls-files --error-unmatch "${file##*/}" >/dev/null 2>&1; then
      echo "warning: git tracks ${file##*/}, which may hold passwords. Untrack it with git rm --cached."
    fi
  fi
}

# undo rolls back a failed migration, and starts the broker as it was.
undo() {
  trap '' HUP INT TERM PIPE
  set +e
  rm -f "$file.new"
  [ -z "$node_started" ] || refuse_undo_if_used

  if [ -e "$file" ]; then
    compose stop --timeout 120 "$service" || fail "the broker's new container does not stop: see docker compose ps"
    compose rm --force lockstep
    [ -n "$has_compose_file" ] || compose rm --force "$service"
  fi

  if old_container_mark >/dev/null 2>&1; then
    [ -z "$copies" ] || root rm -rf "$copies" "$copies.part"
    rm -f "$file"
  else
    recreate
  fi

  each_preparation warn_not_undone
  start_old
}

# Once the node has been in a cluster, a rollback is unsafe: it has changed topic configs, and may have the only copy of offsets.
refuse_undo_if_used() {
  compose logs --tail 30 "$service" lockstep >&2
  if ! { compose stop lockstep && node_is_unused </dev/null >/dev/null 2>&1; }; then
    compose up --detach --no-deps "$service" lockstep
    make_permanent
    fail "the node may have served clients, so the migration is not rolled back: fix what the logs above say, and run this again, or see $rollback_docs"
  fi
}

# recreate creates the old container again, because Compose removed it when it created the new one. Compose carries the anonymous
# volumes over. If a step fails, the override is kept, because it records where the data is.
recreate() {
  set --
  if [ -n "$needs_rollback_file" ]; then
    (umask 077 && from_folder compose.back.yaml >"$file.back") || fail_recreate
    echo "Until you migrate again, add --file $file.back to docker compose. Without it a new container does not find the records." >&2
    set -- --file "$file.back"
  fi

  # Otherwise the next container may inherit the mount of the copied records.
  [ -z "$copies" ] || compose rm --force "$service" || fail_recreate
  original_compose "$@" up --no-start --no-deps "$service" || fail_recreate
  old=$(container "$service")

  each_copied_dir copy_dir_back
  each_log_dir check_is_back
  rm -f "$file"

  if [ -n "$copies" ]; then
    root rm -rf "$copies.undone"
    root mv "$copies" "$copies.undone"
    echo "Delete $copies.undone when the broker serves again." >&2
  fi
}

fail_recreate() { fail "the old container cannot be recreated. Its records are where $file mounts them: fix the cause above, and run this again"; }

copy_dir_back() {
  (umask 077 && : >"$file.new")
  { root tar -c --numeric-owner -C "$copies" "./${1#/}" || rm "$file.new"; } | docker cp - "$old":/ || fail_recreate
  rm "$file.new" || fail_recreate
}

check_is_back() { has_records "$1" || fail_recreate; }

# warn_not_undone prints a preparation command whose effect remains after the rollback, quoted for a shell.
warn_not_undone() {
  words=
  for word; do
    case $word in *[!A-Za-z0-9_./:=,@+-]*) word="'$word'" ;; esac
    words="$words $word"
  done
  echo "This is not undone:$words" >&2
}

# start_old tries three times, because a broker exits while ZooKeeper still has the session of the previous broker.
start_old() {
  for _ in 1 2 3; do
    docker start "$old" >/dev/null && sleep 20
    [ "$(inspect '{{.State.Status}}')" != running ] ||
      fail "the migration is rolled back, and the broker's container runs as it did before: fix the cause above, and run this again"
  done
  fail "the migration is rolled back, but the broker does not stay up: see docker logs $old"
}

# resume runs if $file is already installed. It never replaces a container that may have the only copy of some records.
resume() {
  grep -q '^ *BEHIND_LOCKSTEP:' "$file" || fail "$file exists, so nothing is changed: run lockstep init again"
  old=$(sed -n 's/^# It replaces \([^ ]*\) .*/\1/p' "$file")

  if [ -n "$copies" ] && last=$(old_container_mark 2>/dev/null) && ! grep -Fqx -e "$last" "$file"; then
    fail "the old container has run since its records were copied: if the node has never run, move $file and $copies away, and run this again"
  fi

  if [ -n "$has_compose_file" ]; then
    now=$(container "$service")
    if [ -n "$now" ] && [ "$now" != "$old" ]; then
      docker inspect --format '{{.State.Status}} {{.Config.Env}}' "$now" | grep -q -e '^created ' -e BEHIND_LOCKSTEP= ||
        fail "the broker has run without the override, so nothing is changed: run lockstep init update"
    fi
  fi

  make_permanent
  start_both
}

# Handle --help here. lockstep would print its help and succeed, and this script would then stop the broker.
for word in "$@"; do
  case $word in -h | --help)
    echo "Puts the node in front of the broker. Clients pause while the broker restarts. Arguments are passed to lockstep doctor."
    exit
    ;;
  esac
done

trap 'exit 1' HUP INT TERM
caller_dir=$PWD
folder=$(cd -- "$(dirname -- "$0")" && pwd)
cd "$project_dir"

limit=${MOVE_TIMEOUT:-600}
case $limit in *[!0-9]* | 0?*) fail "MOVE_TIMEOUT must be a number of seconds" ;; esac

if [ -e "$file" ]; then
  resume
else
  check
  decide_cut_off
  doctor "$@"
  prepare
  try_containers
  replace
  make_permanent
fi

echo "The migration will no longer be rolled back. If the node does not start serving, see $rollback_docs"
compose exec -T lockstep lockstep status --wait 24h </dev/null ||
  fail "the node does not serve yet: read the logs of both containers, and docs/start/compose.md#migrate-a-broker-in-a-container"
