#!/bin/sh
# Puts the node in front of the broker. Clients pause while the broker restarts. Its arguments go to lockstep doctor.
# Written by lockstep init. Run it as you run docker compose.
set -eu

# What lockstep init has found.
project=@project@
project_dir=@project_dir@
# The broker's service, or the name of its container if it has no Compose file.
service=@service@
# The Compose file that the move installs, its name in this script's folder, and a copy that outlives the project's files.
file=@file@
source=@source@
kept_copy=@kept_copy@
# The line that .env needs, if any.
entry=@entry@
# The node's configuration and image.
config=@config@
image=@image@
# The file of secrets that the broker's container mounts, if any.
secrets=@secrets@
# Where the records go that are on no volume, if there are any.
copies=@copies@
# The command with which the image's family starts the broker.
usual_start=@usual_start@

# Each of these is "yes" or empty.
start_is_assumed=@start_is_assumed@
has_compose_file=@has_compose_file@
removes_itself=@removes_itself@
needs_back_file=@needs_back_file@
on_host_network=@on_host_network@
image_is_in_registry=@image_is_in_registry@

# Commands with this machine's flags. before is docker compose for the project as it was.
before() { docker compose --project-name "$project" @project_flags@ "$@"; }
lockstep_doctor() { root lockstep doctor --config "$config" --cut-off="$cut_off" @doctor_flags@ "$@"; }
run_relay() { docker run --rm --network none "$@" @relay_options@ "$(inspect '{{.Image}}')" @relay_command@; }
try_node() { before --file "$file.new" @node_trial@; }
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
# The directories that are on no volume, and those of each_log_dir among or below them.
each_copied_dir() { @copied_dirs@; }
each_copied_log_dir() { @copied_log_dirs@; }
# The commands that run in the old container before it stops.
each_preparation() { @preparations@; }

way_back=docs/start/compose.md#the-way-back
again="so nothing is changed: run lockstep init again while the broker runs, without --offline"

fail() {
  printf '%s\n' "${0##*/}: $*" >&2
  exit 1
}

root() { if [ "$(id -u)" = 0 ]; then "$@"; else sudo "$@"; fi; }

# compose is docker compose for the project with the move.
compose() { before --file "$file" "$@"; }

inspect() { docker inspect --format "$1" "$old"; }

# run prints a comment for $file with the old container's id and start time. It fails if that container is gone.
run() { inspect '# It replaces {{.Id}} {{.State.StartedAt}}'; }

# docker compose ps --all would list the containers of docker compose run too.
container() {
  docker ps --all --quiet --no-trunc --filter "label=com.docker.compose.project=$project" \
    --filter label=com.docker.compose.oneoff=False --filter "label=com.docker.compose.service=$1"
}

# from_folder prints a Compose file of this script's folder, with the old container's host name.
from_folder() { sed "s/LOCKSTEP_OLD_HOSTNAME/$host/g" "$folder/$1"; }

start_both() { compose up --detach --no-deps --timeout 120 "$service" lockstep; }

# check makes sure, before anything stops, that the running container matches the written files.
check() {
  if [ -n "$has_compose_file" ]; then
    old=$(before ps --quiet "$service")
    [ -n "$old" ] || fail "the broker does not run in this project, $again"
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

  if [ -n "$entry" ] && [ -e .env ] && [ ! -w .env ]; then
    fail "$PWD/.env must get a line, so nothing is changed: run this as a user who may write it"
  fi

  if [ -n "$start_is_assumed" ]; then
    started=$(inspect '{{.Path}}{{range .Args}} {{.}}{{end}}')
    [ "${started#/__cacert_entrypoint.sh }" = "$usual_start" ] || fail "the image starts in another way than its family, $again"
  fi

  each_inner_dir check_is_no_volume
  each_log_dir check_has_records
  each_kept_mount check_is_mounted
}

# The image may declare a volume below the user's.
check_is_no_volume() {
  if inspect '{{range .Mounts}}{{println .Destination}}{{end}}' | grep -Fqx -e "$1"; then
    fail "$1 is a volume that the file does not name, $again"
  fi
}

has_records() { docker cp "$old:$1/meta.properties" - >/dev/null; }

check_has_records() { has_records "$1" || fail "the broker's records are not in $1 of its container, $again"; }

# check_is_mounted SOURCE TARGET
check_is_mounted() {
  inspect '{{range .Mounts}}{{or .Name .Source}} {{println .Destination}}{{end}}' | grep -Fqx -e "$1 $2" ||
    fail "the running container does not mount $1 as its file does, and a new one would not have its records, so nothing is changed: make the file agree with docker inspect"
}

# doctor reads the topics while clients are still served, so that the node reads only what is new.
doctor() {
  [ "${1-}" != --without-doctor ] || return 0

  (cd "$called_in" && lockstep_doctor "$@") ||
    fail "lockstep doctor has failed, so nothing is changed: follow its advice, or run this with --without-doctor"
}

# prepare writes the new Compose file under another name.
prepare() {
  if [ -n "$copies" ]; then # only root can keep the records' owner
    [ ! -e "$copies" ] || fail "$copies exists, so nothing is changed: move it away"
    root rm -rf "$copies.part"
    root mkdir -p -m 700 "$copies.part"
  fi

  trap 'rm -f "$file.new"' EXIT
  (umask 077 && { from_folder "$source" && run; } >"$file.new")
  before --file "$file.new" config --quiet
}

# try tests the ports, names and permissions while the broker still serves. The containers of docker compose run get no
# aliases, so no client finds them.
try() {
  uid=
  if [ -n "$secrets" ]; then
    uid=$(docker top "$old" -ww -o pid,uid,args | awk 'NR > 1 { uid = $2 } /kafka\.Kafka|SupportedKafka/ { exit } END { print uid }')
    [ -n "$uid" ] || fail "docker top does not show the broker's user, so nothing is changed: start the broker"
    root chown "$uid" "$secrets" # a start script that changes its user drops the node's group
  fi

  if [ -z "$on_host_network" ]; then
    each_mounted_file check_is_installed
    try_broker || fail "the broker's new container cannot run, so nothing is changed: fix the cause above"
  fi

  try_node </dev/null ||
    fail "the node's container cannot run, so nothing is changed: fix the cause above. If a port is taken, free it. Or begin again: lockstep init with a new --dir picks another, and init install then needs --force"
}

# The engine would create a missing file as a directory.
check_is_installed() { [ -f "$1" ] || fail "$1 is missing: run lockstep init install first"; }

# try_broker runs the relay in the broker's image as Kafka's user. It gets none of the broker's volumes.
try_broker() {
  if [ -n "$uid" ]; then
    run_relay --userns host --user "$uid" # docker top shows the machine's id
  else
    run_relay
  fi
}

# replace puts the new containers in the place of the old one. If it fails, undo runs.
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

# decide_cut_off finds out once whether root reaches this engine. Doctor and the stop must agree on that: without the cut-off,
# doctor refuses unless the stop is safe.
decide_cut_off() {
  cut_off=false
  if root docker inspect "$old" >/dev/null 2>&1; then cut_off=true; fi
}

# stop_old cuts the clients off first, because Kafka may lose the markers of a commit that meets its shutdown.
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

# A pipe hides the failure of its first command, so that removes $file.new as a sign. The /. makes cp follow a symlink.
copy_dir_out() {
  root mkdir -p "$copies.part$1"
  { read_from_old "$1/." || rm -f "$file.new"; } | root tar -x --numeric-owner -p -C "$copies.part$1"
}

read_from_old() {
  if [ -n "$has_compose_file" ]; then before cp "$service:$1" -; else docker cp "$old:$1" -; fi
}

check_is_copied() { root test -f "$copies.part$1/meta.properties" || fail "the records were not copied"; }

# await_node waits until the node has reached its broker. The node of an empty broker then waits for the other machines.
# A broker may exit at first, until ZooKeeper has forgotten the old one.
await_node() {
  began=$(date +%s) last=
  until said=$(compose exec -T lockstep lockstep status --ready </dev/null 2>&1); do
    case $said in *"no topic to take over"*) break ;; esac
    took=$(($(date +%s) - began))
    [ "$took" -lt "$limit" ] || fail "the node is not ready after MOVE_TIMEOUT=$limit seconds: $said"

    now=$(docker inspect --format '{{.State.Status}} {{.RestartCount}}' "$(container "$service")" "$(container lockstep)")
    if [ "$took" -ge 60 ] && { [ "$now" != "${last:-$now}" ] || echo "$now" | grep -qv '^running '; }; then
      fail "the broker or the node keeps exiting"
    fi
    last=$now
    sleep 2
  done
}

# keep makes the move last.
keep() {
  if [ -z "$has_compose_file" ] && [ -z "$removes_itself" ] && run >/dev/null 2>&1; then
    docker update --restart no "$old"
  fi

  register
  root install -m 600 -o "$(id -u)" "$file" "$kept_copy" ||
    echo "warning: the override has no copy: sudo lockstep init install makes one"
}

# register makes Compose read $file, keeps it out of git, and says what it changes. lockstep init update runs it too, with
# only $file and $entry.
register() {
  if [ -n "$entry" ] && [ "$(grep -s '^COMPOSE_FILE=' .env | tail -n 1)" != "$entry" ]; then
    printf '\n%s\n' "$entry" >>.env
    printf '%s\n' "added to $PWD/.env: $entry"
    if git ls-files --error-unmatch .env >/dev/null 2>&1; then
      echo "warning: git tracks .env, and without that line clients write past the node. Run lockstep init update after each checkout or stash."
    fi
  fi

  if list=$(git rev-parse --git-path info/exclude 2>/dev/null); then
    pattern="/$(git rev-parse --show-prefix | sed 's/[][*?\\]/\\&/g')${file##*/}*"
    if ! grep -Fqsx -e "$pattern" "$list" && mkdir -p "${list%/*}" && printf '\n%s\n' "$pattern" >>"$list"; then
      printf '%s\n' "added to $list, because the file may hold passwords: $pattern"
    fi
    if git ls-files --error-unmatch "${file##*/}" >/dev/null 2>&1; then
      echo "warning: git tracks ${file##*/}, which may hold passwords. git rm --cached ends that."
    fi
  fi
}

# undo ends a failed move with the broker as it was.
undo() {
  trap '' HUP INT TERM PIPE
  set +e
  rm -f "$file.new"
  [ -z "$node_started" ] || stay_if_used

  if [ -e "$file" ]; then
    compose stop --timeout 120 "$service" || fail "the broker's new container does not stop: see docker compose ps"
    compose rm --force lockstep
    [ -n "$has_compose_file" ] || compose rm --force "$service"
  fi

  if run >/dev/null 2>&1; then
    [ -z "$copies" ] || root rm -rf "$copies" "$copies.part"
    rm -f "$file"
  else
    recreate
  fi

  each_preparation tell_not_undone
  start_old
}

# Once the node has been in a cluster, it has changed the topics' configs, and may have the only copy of offsets.
stay_if_used() {
  compose logs --tail 30 "$service" lockstep >&2
  if ! { compose stop lockstep && node_is_unused </dev/null >/dev/null 2>&1; }; then
    compose up --detach --no-deps "$service" lockstep
    keep
    fail "the node may have served clients, so the move stays: fix what the logs above say, and run this again, or see $way_back"
  fi
}

# recreate makes the old container again, because Compose removes it when it creates the new one. Compose hands its
# anonymous volumes on. If a step fails, the override stays, which says where the records are.
recreate() {
  set --
  if [ -n "$needs_back_file" ]; then
    (umask 077 && from_folder compose.back.yaml >"$file.back") || stuck
    echo "Until the move, add --file $file.back to docker compose. Without it a new container does not find the records." >&2
    set -- --file "$file.back"
  fi

  # Or the next container may inherit the mount of the copy.
  [ -z "$copies" ] || compose rm --force "$service" || stuck
  before "$@" up --no-start --no-deps "$service" || stuck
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

stuck() { fail "the old container cannot be made again. Its records are where $file mounts them: fix the cause above, and run this again"; }

copy_dir_back() {
  : >"$file.new"
  { root tar -c --numeric-owner -C "$copies" "./${1#/}" || rm "$file.new"; } | docker cp - "$old":/ || stuck
  rm "$file.new" || stuck
}

check_is_back() { has_records "$1" || stuck; }

# tell_not_undone prints a command, with quotes where a shell needs them.
tell_not_undone() {
  words=
  for word; do
    case $word in *[!A-Za-z0-9_./:=,@+-]*) word="'$word'" ;; esac
    words="$words $word"
  done
  echo "This is not undone:$words" >&2
}

# start_old watches the container, because a broker exits while ZooKeeper remembers its predecessor.
start_old() {
  for _ in 1 2 3; do
    docker start "$old" >/dev/null && sleep 20
    [ "$(inspect '{{.State.Status}}')" != running ] ||
      fail "the move is undone, and the broker's container runs as it did before: fix the cause above, and run this again"
  done
  fail "the move is undone, but the broker does not stay up: see docker logs $old"
}

# start_again is a second run. It replaces no container that may have the only copy of records.
start_again() {
  grep -q '^ *BEHIND_LOCKSTEP:' "$file" || fail "$file exists, so nothing is changed: run lockstep init again"
  old=$(sed -n 's/^# It replaces \([^ ]*\) .*/\1/p' "$file")

  if [ -n "$copies" ] && last=$(run 2>/dev/null) && ! grep -Fqx -e "$last" "$file"; then
    fail "the old container has run since its records were copied: if the node has never run, move $file and $copies away, and run this again"
  fi

  if [ -n "$has_compose_file" ]; then
    now=$(container "$service")
    if [ -n "$now" ] && [ "$now" != "$old" ]; then
      docker inspect --format '{{.State.Status}} {{.Config.Env}}' "$now" | grep -q -e '^created ' -e BEHIND_LOCKSTEP= ||
        fail "the broker has run without the override, so nothing is changed: run lockstep init update"
    fi
  fi

  keep
  start_both
}

# lockstep would print its help and succeed, and the script would go on to stop the broker.
for word in "$@"; do
  case $word in -h | --help)
    echo "Puts the node in front of the broker. Clients pause while the broker restarts. Its arguments go to lockstep doctor."
    exit
    ;;
  esac
done

trap 'exit 1' HUP INT TERM
called_in=$PWD
folder=$(cd -- "$(dirname -- "$0")" && pwd)
cd "$project_dir"

limit=${MOVE_TIMEOUT:-600}
case $limit in *[!0-9]* | 0?*) fail "MOVE_TIMEOUT must be a number of seconds" ;; esac

if [ -e "$file" ]; then
  start_again
else
  check
  decide_cut_off
  doctor "$@"
  prepare
  try
  replace
  keep
fi

echo "The move now stays. If the node does not come to serve, see $way_back"
compose exec -T lockstep lockstep status --wait 24h </dev/null ||
  fail "the node does not serve yet: read the logs of both containers, and docs/start/compose.md#migrate-a-broker-in-a-container"
