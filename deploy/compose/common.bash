# What deploy/compose-check and deploy/compose-move-check share. They read it at the root of the checkout.

# shellcheck disable=SC2034 # the checks use it
kafka_image=$(sed -n 's/^  image: \(apache.kafka:[^ ]*\).*/\1/p' docker-compose.yml)
# shellcheck disable=SC2034 # the checks use it
released=4b452b0b29478e8a872581793d1fbb26453922d1 # harness.PreviousRelease

step() { echo "=== $*"; }
fail() {
  echo "${0##*/}: $*" >&2
  exit 1
}

# least VERSION HAVE says whether HAVE is VERSION or later.
least() { [[ $(printf '%s\n' "$1" "${2#v}" | sort -V | head -n 1) == "$1" ]]; }

check_engine() {
  local version
  type -P docker >/dev/null || fail "docker is missing: install Docker Engine with its Compose plugin"
  version=$(docker version --format '{{.Server.Version}}' 2>/dev/null) ||
    fail "no engine responds: start it, or run this as a user who may use it (docker version says more)"
  least 20.10 "$version" || fail "the engine is $version: 20.10 or later is needed"
  version=$(docker compose version --short 2>/dev/null) || fail "docker compose is missing: install the Compose plugin, 2.24.4 or later"
  least 2.24.4 "$version" || fail "Compose is $version: this check needs 2.24.4 or later"
}
