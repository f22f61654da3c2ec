# What .ci/run and .ci/nightly share: steps with a time limit and a summary, and the
# Debian packages that they need. To be sourced at the root of a checkout.
exec </dev/null

summary=()
keep_going=0 # 1: a step that fails does not end the run
only=''      # a regular expression: steps with other names are left out
failed=0
no_services=(true) # how to let Debian start services again
log=$(mktemp)

# failures FILE prints what the tests that failed said themselves, without the
# ends of the processes' logs.
failures() {
  awk '/^=== RUN +[^\/]+$/ { said = ""; failed = 0 }
    /^(--- PASS|ok |PASS)/ { failed = 0 }
    /^ +[A-Za-z0-9_]+\.go:[0-9]+: / && !/rundir\.go/ { if (failed) print; else said = said $0 "\n" }
    /^ *--- FAIL/ { said = said $0 "\n" }
    /^--- FAIL/ { printf "%s", said; said = ""; failed = 1 }
    /^(FAIL|panic:|fatal error:|WARNING: DATA RACE)/ || /verdict: / { print }' "$1"
}

# step NAME LIMIT COMMAND... runs the command and notes how long it took.
step() {
  local name=$1 limit=$2 started=$SECONDS
  shift 2
  if [[ -n $only && ! $name =~ $only ]]; then
    summary+=("$name: not run")
    return
  fi
  echo "=== $name"
  if ! timeout --kill-after=30s "$limit" "$@" 2>&1 | tee "$log"; then
    summary+=("$name: FAILED after $((SECONDS - started)) s")
    echo "=== what failed in $name"
    failures "$log" | cut -c 1-400 | tail -n 100 || true
    ((keep_going)) || exit 1
    failed=1
    return
  fi
  summary+=("$name: $((SECONDS - started)) s")
}

report() {
  local status=$?
  ((status)) || status=$failed
  rm -f "$log"
  "${no_services[@]}" || true
  echo "=== times"
  printf '%s\n' "${summary[@]:-nothing was run}"
  exit "$status"
}
trap report EXIT

# Kafka runs on a JVM, its distribution is fetched by Maven, and kcat is the
# librdkafka client of the tests. The status page is looked at in Chromium, and
# Prometheus judges by the alert rules. The compatibility suite has clients in
# Python and Node.js, whose libraries pip and npm fetch by name and version.
packages=()
command -v javac >/dev/null || packages+=(default-jdk-headless)
command -v mvn >/dev/null || packages+=(maven)
command -v kcat >/dev/null || packages+=(kcat)
command -v chromium >/dev/null || packages+=(chromium)
command -v chromedriver >/dev/null || packages+=(chromium-driver)
command -v prometheus >/dev/null && command -v promtool >/dev/null || packages+=(prometheus)
python3 -c 'import ensurepip, venv' 2>/dev/null || packages+=(python3 python3-venv)
command -v node >/dev/null || packages+=(nodejs)
command -v npm >/dev/null || packages+=(npm)
# TestCutOff joins network namespaces and drops packets between them.
PATH=$PATH:/usr/sbin command -v ip >/dev/null || packages+=(iproute2)
PATH=$PATH:/usr/sbin command -v nft >/dev/null || packages+=(nftables)
# systemd-analyze reads deploy/systemd.
command -v systemd-analyze >/dev/null || packages+=(systemd)
# TestKerberos needs a KDC, kadmin.local to fill it, and kinit and a SASL module for kcat.
[[ -x /usr/sbin/krb5kdc ]] || packages+=(krb5-kdc)
[[ -x /usr/sbin/kadmin.local ]] || packages+=(krb5-admin-server)
command -v kinit >/dev/null || packages+=(krb5-user)
compgen -G '/usr/lib/*/sasl2/libgssapiv2.so*' >/dev/null || packages+=(libsasl2-modules-gssapi-mit)
# Debian starts a service that it installs, unless this file says no. The tests
# run their own Prometheus and their own KDC.
policy=/usr/sbin/policy-rc.d
if ((${#packages[@]})); then
  root=()
  ((EUID == 0)) || root=(sudo)
  if [[ ! -e $policy ]]; then
    printf '#!/bin/sh\nexit 101\n' | "${root[@]}" tee "$policy" >/dev/null
    "${root[@]}" chmod 755 "$policy"
    no_services=("${root[@]}" rm -f "$policy")
  fi
  step "package lists" 5m "${root[@]}" apt-get update -q
  step "install ${packages[*]}" 10m "${root[@]}" env DEBIAN_FRONTEND=noninteractive \
    apt-get install -qy --no-install-recommends "${packages[@]}"
  if [[ " ${packages[*]} " == *" prometheus "* ]] && grep -qsx prometheus /proc/[0-9]*/comm; then
    echo "a prometheus server runs since its package was installed: stop it (systemctl disable --now prometheus)"
    exit 1
  fi
fi
