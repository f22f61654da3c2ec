#!/bin/sh
# Replaces the first broker with an empty Apache Kafka while clients run. Arguments are passed to lockstep exchange begin.
# Written by lockstep init. Run it as the user who runs docker compose.
set -eu

# Values that lockstep init detected.
project=@project@
project_dir=@project_dir@
# The broker's service, and its new image.
service=@service@
image=@image@
# The Compose file that move.sh has installed, and its copy.
file=@file@
override_copy=@override_copy@

# original_compose runs docker compose on the user's own files. compose adds the override.
original_compose() { docker compose --project-name "$project" @project_flags@ "$@"; }
compose() { original_compose --file "$file" "$@"; }

node() { compose exec -T lockstep lockstep "$@" </dev/null; }

fail() {
  printf '%s\n' "${0##*/}: $*" >&2
  exit 1
}

# Handle --help here. lockstep would print its help and succeed, and this script would then stop the broker.
for word in "$@"; do
  case $word in -h | --help)
    echo "Replaces the first broker with an empty Apache Kafka while clients run. Arguments are passed to lockstep exchange begin."
    exit
    ;;
  esac
done

trap 'exit 1' HUP INT TERM
folder=$(cd -- "$(dirname -- "$0")" && pwd)
cd "$project_dir"

grep -qs '^ *BEHIND_LOCKSTEP:' "$file" || fail "$file is not the override: run move.sh first, or correct the files at the top of this script"
compose config "$service" >/dev/null || fail "if the broker's service is renamed, rename it in this script and in compose.exchange.yaml too"

# A second run only starts the new broker, and waits.
if ! grep -Fqx -e '--- # lockstep exchange' "$file"; then
  docker image inspect "$image" >/dev/null 2>&1 || docker pull "$image"
  (umask 077 && cat "$file" "$folder"/compose.exchange.yaml >"$file.new")
  trap 'rm -f "$file.new"' EXIT
  original_compose --file "$file.new" config --quiet

  node exchange begin "$@"
  compose stop --timeout 120 "$service"
  compose rm --force "$service" # otherwise the new container inherits the old mounts; the volumes are kept
  mv "$file.new" "$file"
fi
[ ! -w "$override_copy" ] || cat "$file" >"$override_copy"

# The node restarts if it gets the new broker's volume. Wait until it responds.
compose up --detach --no-deps "$service" lockstep
for _ in $(seq 300); do
  node members list >/dev/null 2>&1 && break
  sleep 1
done
node exchange finish --wait 24h
