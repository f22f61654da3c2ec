# The part of deploy/systemd/check for floating addresses. It runs inside the container, which is machine 1 and has the switch.
# Machines 2 and 3, and the clients' machine 9, are network namespaces there.

# on MACHINE COMMAND...
on() { ip netns exec "m$1" "${@:2}"; }

holds() { ip -brief address show dev switch | grep -qF " $1/"; }
lacks() { ! holds "$1"; }
helper_pid() { systemctl show --property MainPID --value lockstep-floating; }
helper_is_not() { [[ $(helper_pid) != @(0|"$1") ]]; }
capabilities() { awk '$1 == "CapEff:" { print $2 }' "/proc/$1/status"; }

make_machines() {
  local n
  ip link add name switch address 02:00:00:00:00:01 up type bridge
  ip address add 192.0.2.1/24 dev switch
  ip address add 2001:db8::1/64 dev switch nodad
  for n in 2 3 9; do
    ip netns add "m$n"
    ip link add name "port$n" up master switch type veth peer name eth0 netns "m$n"
    on $n ip link set lo up
    on $n ip link set eth0 up
    on $n ip address add "192.0.2.$n/24" dev eth0
    on $n ip address add "2001:db8::$n/64" dev eth0 nodad
  done
}

start_floating_cluster() {
  local n config
  install -D -m 0644 deploy/package/sysusers.conf /etc/sysusers.d/lockstep.conf
  systemd-sysusers lockstep.conf
  install -m 0644 deploy/systemd/lockstep{,-floating}.service /etc/systemd/system
  mkdir -p /srv
  cd /srv

  lockstep init --new 192.0.2.{1,2,3} --floating 192.0.2.11,192.0.2.12,192.0.2.13,2001:db8::11,2001:db8::12,2001:db8::13 \
    --root /srv --dir cluster >/dev/null
  sed -i 's,/srv/node-1,,' cluster/node-1/lockstep.yaml
  lockstep init install cluster/node-1 >/dev/null
  systemd-run --quiet lockstep embedded-broker --listen 127.0.0.1:19092 --data-dir /srv/broker-1
  systemctl enable --now lockstep-floating lockstep

  for n in 2 3; do
    on $n lockstep init install cluster/node-$n >/dev/null
    config=(--config "/srv/node-$n/etc/lockstep/lockstep.yaml" --set "floating.socket=/srv/socket-$n")
    systemd-run --quiet ip netns exec m$n lockstep embedded-broker --listen 127.0.0.1:19092 --data-dir "/srv/broker-$n"
    systemd-run --quiet ip netns exec m$n lockstep floating "${config[@]}"
    systemd-run --quiet ip netns exec m$n lockstep serve "${config[@]}"
  done
  eventually "the cluster is healthy" lockstep status --wait 20s
}

check_helper_confinement() {
  local pid
  pid=$(helper_pid)
  [[ $(capabilities "$(systemctl show --property MainPID --value lockstep)") == 0000000000000000 ]] || fail "the node has capabilities"
  [[ $(capabilities "$pid") == 0000000000003000 ]] || fail "the helper has other capabilities than its two"
  [[ $(stat -c %u "/proc/$pid") != @(0|"$(id -u lockstep)") ]] || fail "the helper runs as root, or as the node"
  (($(filters "$pid") > $(filters 1))) || fail "the helper's system calls are not filtered"
  nsenter --target "$pid" --mount test ! -s /etc/lockstep/admin.token || fail "the helper sees the node's secrets"
}

# A client that waits at a silent machine sends nothing. Only the stand-in can end its connection.
check_standing_in() {
  local address waiting=() pid
  for address in 192.0.2.13 2001:db8::13; do
    on 9 timeout 10 bash -c "exec 3<>/dev/tcp/$address/9092; ! cat <&3 2>/dev/null" &
    waiting+=($!)
  done
  sleep 1 # the nodes tell each other of the connections
  ip link set port3 nomaster
  for pid in "${waiting[@]}"; do
    wait "$pid" || fail "a connection to the silent machine was not reset"
  done

  on 9 kcat -b 192.0.2.13:9092 -L >/dev/null || fail "a client that knows only the silent machine does not start"
  lockstep status --verbose | grep "floating address" || true # it is not healthy
  ip link set port3 master switch
  eventually "the address goes back" lacks 192.0.2.13
  eventually "the cluster is healthy" lockstep status --wait 20s
}

# The node's address must stay, so an idle connection there does too.
check_upgrade() {
  local pid node client status=0
  pid=$(helper_pid)
  node=$(systemctl show --property MainPID --value lockstep)
  on 9 timeout 5 bash -c "exec 3<>/dev/tcp/192.0.2.11/9092; cat <&3" &
  client=$!
  sleep 1

  sh /checkout/deploy/package/postinstall configure 1.2.0
  helper_is_not "$pid" || fail "the upgrade has not restarted the helper"
  [[ $(systemctl show --property MainPID --value lockstep) == "$node" ]] || fail "the upgrade has restarted the node"
  wait "$client" || status=$?
  ((status == 124)) || fail "the upgrade has ended a client's connection"
}

check_floating() {
  local pid signal
  step "install and start"
  make_machines
  start_floating_cluster
  check_helper_confinement
  lockstep doctor --verbose | grep -E "^\w+ +floating" || true # other findings are about this container

  step "machine 3 goes silent"
  check_standing_in

  step "an upgrade restarts the helper"
  check_upgrade

  step "systemd replaces a helper that is killed or frozen"
  for signal in KILL STOP; do
    pid=$(helper_pid)
    kill -$signal "$pid"
    eventually "there is a new helper" helper_is_not "$pid"
    holds 192.0.2.11 && holds 2001:db8::11 || fail "the node has lost its address"
  done
  [[ $(journalctl --no-pager --unit lockstep-floating) != *"giving up"*"address=192.0.2.11"* ]] || fail "the node's address was given up"

  step "a stop of both units leaves no address"
  systemctl stop lockstep lockstep-floating
  lacks 192.0.2.11 && lacks 2001:db8::11 || fail "an address is left"

  step "an upgrade starts no helper"
  sh /checkout/deploy/package/postinstall configure 1.2.0 >/dev/null
  [[ $(helper_pid) == 0 ]] || fail "the upgrade has started the helper"
}
