# Four machines in namespaces, for deploy/compose-move-check. Each has processes, addresses and files of
# its own; the first three have a Docker engine. Machine 0 is their switch and name server.
# All that is known of them is in $dir.
# shellcheck disable=SC2154 # the check sets dir

subnet=10.99.0
home=/home/operator
operator=${OPERATOR:-1500} # a user and a group
machine_path=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin

# await SECONDS WHAT COMMAND... waits until the command succeeds.
await() {
  local end=$((SECONDS + $1))
  until "${@:3}"; do
    ((SECONDS < end)) || fail "waited $1 seconds in vain until $2"
    sleep 1
  done
}

# running N says whether a machine is up. Its start time tells it from a later process with its id.
running() {
  local pid started
  [[ -s $dir/$1/pid ]] && read -r pid started <"$dir/$1/pid" &&
    [[ $(awk '$3 != "Z" { print $22 }' "/proc/$pid/stat" 2>/dev/null) == "$started" ]]
}
stopped() { ! running "$1"; }
pid_of() { cut -d ' ' -f 1 "$dir/$1/pid"; }
in_network() { nsenter --target "$(pid_of "$1")" --net "${@:2}"; }

# on N COMMAND... runs a command as root, for at most $limit seconds: on machine 1 in the project, else at home.
on() {
  local folder=$home
  running "$1" || fail "kafka-$1 is not running"
  (($1 != 1)) || folder=$home/shop
  nsenter --target "$(pid_of "$1")" --net --mount --uts --ipc --pid \
    env -i --chdir "$folder" PATH=$machine_path HOME=/root TERM="${TERM:-dumb}" \
    timeout --foreground --verbose --kill-after 10 "${limit:-600}" "${@:2}"
}

# as_operator N COMMAND... runs it as a user who may use the engine. The two capabilities are for sudo.
as_operator() {
  on "$1" setpriv --reuid "$operator" --regid "$operator" --clear-groups \
    --inh-caps +setuid,+setgid --ambient-caps +setuid,+setgid env HOME=$home "${@:2}"
}

# boot N is a machine's first process. All others end with it, and so do its mounts and addresses.
boot() {
  local own=$dir/$1 root=$dir/$1/root pid
  read -r pid _ </proc/self/stat # still the host's /proc
  echo "$pid $(awk '{ print $22 }' "/proc/$pid/stat")" >"$own/pid"
  if (($1 > 0)); then
    mount_machine "$1"
    cd "$root" || exit
    pivot_root . mnt
    umount --lazy /mnt
  fi
  echo up
  exec bash -c 'while :; do sleep 3600 & wait; done' # a shell collects the orphans
}

mount_machine() {
  local name=kafka-$1.example
  mkdir -p "$own"/{root,upper,work,docker} "$dir/homes/$name"
  (($1 != 1)) || mkdir "$dir/homes/$name/shop"
  chown -R "$operator:$operator" "$dir/homes/$name"
  mount -t overlay overlay -o "lowerdir=${MACHINE_ROOT:-/},upperdir=$own/upper,workdir=$own/work" "$root"
  rm -rf "$root"/etc/{lockstep,docker,resolv.conf,hosts} "$root/usr/local/bin/lockstep"
  mkdir -p "$root"/{var/lib/docker,usr/local/bin,opt/apps,mnt} "$root$home"
  mount -t proc proc "$root/proc"
  mount -t sysfs sysfs "$root/sys"
  mount --rbind /sys/fs/cgroup "$root/sys/fs/cgroup"
  mount --rbind /dev "$root/dev"
  mount -t tmpfs tmpfs "$root/tmp"
  mount -t tmpfs -o mode=755 tmpfs "$root/run"
  mount --bind "$own/docker" "$root/var/lib/docker" # an engine's overlays cannot lie on an overlay
  mount --bind "$dir/homes/$name" "$root$home"
  mkdir "$root/run/homes"
  mount --bind "$dir/homes" "$root/run/homes" # for scp
  install deploy/compose/stand-ins/* "$root/usr/local/bin"
  install deploy/compose/apps/* "$root/opt/apps"
  echo "operator:x:$operator:$operator::$home:/bin/bash" >>"$root/etc/passwd"
  hostname "$name"
  echo "nameserver $subnet.254" >"$root/etc/resolv.conf"
  printf '127.0.0.1 localhost\n::1 localhost\n' >"$root/etc/hosts"
}

start_machine() {
  local tie=(setpriv --pdeathsig KILL) # even a check that is killed leaves no machine running
  [[ -z ${KEEP:-} ]] || tie=(setsid)
  mkdir "$dir/$1"
  "${tie[@]}" unshare --net --mount --uts --ipc --pid --fork --kill-child \
    deploy/compose-move-check --in "$dir" boot "$1" >"$dir/$1/boot.log" 2>&1 </dev/null &
  disown
  await 60 "machine $1 is up" grep -qsx up "$dir/$1/boot.log"
  in_network "$1" ip link set lo up
}

start_switch() {
  local n names=()
  start_machine 0
  # Without an address of its own a bridge takes that of a port, and changes it when that machine is killed.
  in_network 0 ip link add switch address 02:00:00:00:00:fe up type bridge
  in_network 0 ip address add "$subnet.254/24" dev switch
  for n in 1 2 3 4; do names+=("--host-record=kafka-$n.example,$subnet.$n"); done
  # Any other name is unknown at once, as that of a stopped container must be.
  nsenter --target "$(pid_of 0)" --net --pid dnsmasq --conf-file=/dev/null --pid-file= --no-resolv --no-hosts \
    --log-facility="$dir/0/dnsmasq.log" --local=/#/ "${names[@]}"
}

plug_in() {
  in_network 0 ip link add "port$1" up master switch type veth peer name eth0 netns "$(pid_of "$1")"
  in_network "$1" ip address add "$subnet.$1/24" dev eth0
  in_network "$1" ip link set eth0 up
  in_network "$1" ip route add default via "$subnet.254"
}

engine_responds() { limit=20 on "$1" docker version >/dev/null 2>&1; }
engine_is_gone() { on "$1" sh -c "! kill -0 $2" 2>/dev/null; }

start_engine() {
  on "$1" setsid --fork dockerd --group "$operator" --storage-driver overlay2 --exec-opt native.cgroupdriver=cgroupfs \
    --cgroup-parent "/${dir##*/}" >>"$dir/$1/engine.log" 2>&1 </dev/null
  await 300 "the engine of kafka-$1 responds" engine_responds "$1"
}

stop_engine() {
  local pid
  pid=$(on "$1" cat /run/docker.pid)
  on "$1" sh -c "kill $pid"
  await 300 "the engine of kafka-$1 has stopped" engine_is_gone "$1" "$pid"
}

# make_machines IMAGE... takes the images from the caller's engine.
make_machines() {
  local n image
  start_switch
  for n in 1 2 3 4; do
    start_machine $n
    plug_in $n
  done
  for image; do docker image inspect "$image" >/dev/null 2>&1 || docker pull --quiet "$image"; done
  start_engine 1
  docker save "$@" | on 1 docker load --quiet
  mkdir "$dir/images"
  copy_images "$dir/1/docker" "$dir/images"
  for n in 2 3; do
    copy_images "$dir/images" "$dir/$n/docker"
    start_engine $n
  done
}

# copy_images FROM TO links the layers, which never change.
copy_images() {
  cp --archive --link "$1/overlay2" "$2"
  cp --archive "$1/image" "$2"
}

# replace_machine N gives the machine's name to a new one, which has only an engine with Kafka's images.
replace_machine() {
  in_network 0 ip link delete "port$1"
  kill_machine "$1"
  rm -rf --one-file-system "${dir:?}/$1" "$dir/homes/kafka-$1.example"

  start_machine "$1"
  plug_in "$1"
  copy_images "$dir/images" "$dir/$1/docker"
  start_engine "$1"
}

kill_machine() {
  if running "$1"; then kill -KILL "$(pid_of "$1")"; fi
  await 120 "machine $1 is gone" stopped "$1"
}

# save_logs N keeps the ends of the containers' logs where they outlive the machine.
save_logs() {
  local name limit=30
  on "$1" docker ps --all
  for name in $(on "$1" docker ps --all --format '{{.Names}}'); do
    echo "==> kafka-$1: $name <=="
    on "$1" docker logs --tail 25 "$name" 2>&1
  done
} >"$dir/$1/containers"

show_logs() {
  local n
  for n in 1 2 3; do
    if running $n && engine_responds $n; then save_logs $n; fi
  done
  { tail -n 3 "$dir"/?/*.log && cat "$dir"/?/containers; } 2>/dev/null | cut -c -400
}

remove_machines() {
  local n
  for n in 1 2 3 4 0; do kill_machine $n; done
  find /sys/fs/cgroup/{,*/}"${dir##*/}" -depth -type d -delete 2>/dev/null || true # one of the two exists
  rm -rf --one-file-system "$dir"
}
