# For deploy/kubernetes-check: a Kubernetes of one machine, inside the check's namespaces.

bridge=10.77.0.1 # exists only there
services=10.78.0.0/24

# kubelet writes these settings of the whole kernel, unless it finds these values.
kubelet_settings=(vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1
  kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000)

# Kubernetes and containerd write below these.
private_dirs=(/run /var/lib /var/log /opt /usr/libexec)

# await SECONDS WHAT COMMAND... repeats a command until it succeeds.
await() {
  local end=$((SECONDS + $1)) what=$2
  shift 2
  until "$@" >"$work/awaited" 2>&1; do
    ((SECONDS < end)) || fail "not in time: $what: $(tail -n 20 "$work/awaited")"
    sleep 2
  done
}

isolate() {
  local dir setting
  for dir in "${private_dirs[@]}"; do
    [[ ":$(realpath .)/:$tools/:$work/" != *":$dir/"* ]] || fail "$dir is hidden from Kubernetes: move the checkout, or TMPDIR"
  done
  export PATH=$tools/conda/bin:$tools/debian/usr/bin:$tools/debian/usr/sbin:/usr/sbin:/usr/bin:/sbin:/bin
  export HOME=$work KUBECONFIG=$work/kubeconfig
  unset {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY

  # Only /proc/sys/net stays writable: it belongs to this network namespace.
  mount --bind /proc/sys /proc/sys
  mount --bind /proc/sys/net /proc/sys/net
  mount -o remount,bind,ro /proc/sys
  for dir in $(findmnt -rn -t sysfs,cgroup,cgroup2 -o TARGET); do
    mount -o remount,bind,ro "$dir"
  done
  for dir in /proc/sys/{vm/swappiness,kernel/panic} $(findmnt -rn -t sysfs,cgroup,cgroup2 -o TARGET); do
    [[ ! -w $dir ]] || fail "$dir is still writable, so kubelet is not started"
  done
  mkdir -p "$work"/{settings,private,logs,cni,volumes}
  for setting in "${kubelet_settings[@]}"; do
    echo "${setting#*=}" >"$work/settings/${setting##*/}"
    mount --bind "$work/settings/${setting##*/}" "/proc/sys/${setting%=*}"
  done

  hostname check
  ip link set lo up
  ip link add cni0 type bridge
  ip address add "$bridge/24" dev cni0
  ip link set cni0 up
  [[ -z $(ip route show default) ]] || fail "there is a route out, so kubelet is not started"
  echo "nameserver $bridge" >"$work/resolv.conf"
  mount --bind "$work/resolv.conf" /etc/resolv.conf
  for dir in "${private_dirs[@]}"; do
    mkdir -p "$work/private$dir"
    mount --bind "$work/private$dir" "$dir"
  done
  if [[ ! -e /etc/resolv.conf ]]; then # a link into /run
    mkdir -p "$(dirname "$(realpath -m /etc/resolv.conf)")"
    cp "$work/resolv.conf" "$(realpath -m /etc/resolv.conf)"
  fi
  mount --make-rshared / # with the pods' mounts only: the machine's were cut off before
}

write_settings() {
  local token
  token=$(openssl rand -hex 16)
  echo "$token,admin,admin,system:masters" >"$work/tokens.csv"
  openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=check -addext "subjectAltName=IP:127.0.0.1,IP:${services%.*}.1" \
    -keyout "$work/api.key" -out "$work/api.crt" 2>/dev/null
  cat >"$KUBECONFIG" <<END
apiVersion: v1
kind: Config
current-context: check
contexts: [{name: check, context: {cluster: check, user: check}}]
clusters: [{name: check, cluster: {server: "https://127.0.0.1:6443", certificate-authority: $work/api.crt}}]
users: [{name: check, user: {token: "$token"}}]
END
  chmod 600 "$KUBECONFIG"
  cat >"$work/cni/check.conflist" <<END
{"cniVersion": "0.4.0", "name": "check", "plugins": [{"type": "bridge", "bridge": "cni0", "hairpinMode": true,
  "ipam": {"type": "host-local", "subnet": "${bridge%.*}.0/24", "rangeStart": "${bridge%.*}.10",
    "routes": [{"dst": "$services", "gw": "$bridge"}]}}]}
END
  # So runc does without cgroups.
  printf '#!/bin/sh\nexec %s --rootless=true "$@"\n' "$(command -v runc)" >"$work/runc"
  chmod +x "$work/runc"
  cat >"$work/containerd.toml" <<END
version = 2
root = "$work/containerd"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "check.invalid/pause:1"
disable_cgroup = true
disable_apparmor = true
restrict_oom_score_adj = true
cni = {bin_dir = "$tools/debian/usr/lib/cni", conf_dir = "$work/cni"}
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
options = {BinaryName = "$work/runc"}
END
  cat >"$work/kubelet.yaml" <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
address: $bridge
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
clusterDNS: [$bridge]
clusterDomain: cluster.local
protectKernelDefaults: true
cgroupsPerQOS: false
enforceNodeAllocatable: []
failCgroupV1: false
failSwapOn: false
makeIPTablesUtilChains: false
localStorageCapacityIsolation: false
oomScoreAdj: 0
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: 100Mi}
END
  # With kubeadm's times, so that peers get a pod's old address for a while. It forwards nothing.
  cat >"$work/Corefile" <<END
cluster.local:53 {
  bind $bridge
  kubernetes cluster.local {
    kubeconfig $KUBECONFIG check
    ttl 30
  }
  cache 30
}
END
}

daemon() { "$@" >"$work/logs/$1.log" 2>&1 & }

start_kubernetes() {
  local archive
  step "start Kubernetes"
  trap 'tail -n 5 "$work"/logs/*.log >&2' EXIT
  write_settings
  daemon containerd --config "$work/containerd.toml"
  daemon etcd --data-dir "$work/etcd" --unsafe-no-fsync
  daemon kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address "$bridge" \
    --tls-cert-file "$work/api.crt" --tls-private-key-file "$work/api.key" --token-auth-file "$work/tokens.csv" \
    --authorization-mode RBAC --service-account-issuer https://check.invalid --service-account-key-file "$work/api.crt" \
    --service-account-signing-key-file "$work/api.key" --service-cluster-ip-range "$services" --kubelet-preferred-address-types InternalIP
  await 120 "containerd responds" ctr version
  for archive in "$work"/images/*.tar; do
    ctr --namespace k8s.io images import "$archive" >/dev/null
  done
  await 240 "the API server is ready" kubectl get --raw /readyz
  daemon kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 \
    --service-account-private-key-file "$work/api.key" --root-ca-file "$work/api.crt" --node-monitor-grace-period 10m
  daemon kube-scheduler --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0
  daemon kubelet --config "$work/kubelet.yaml" --kubeconfig "$KUBECONFIG" --node-ip "$bridge"
  daemon coredns -conf "$work/Corefile"
  volumes | kubectl create -f - >/dev/null
  # The chart's pods must pass the strictest of Kubernetes' standards.
  kubectl label namespace default pod-security.kubernetes.io/enforce=restricted >/dev/null
  await 240 "the machine is ready" kubectl wait --for condition=Ready --timeout 10s node/check
  await 120 "pods can be created" kubectl get serviceaccount default
}

# start_proxy makes the Services' addresses work. Its rules and settings are those of this network namespace.
start_proxy() {
  echo 1 >/proc/sys/net/ipv4/ip_forward
  ip route add "$services" dev cni0
  daemon kube-proxy --kubeconfig "$KUBECONFIG" --proxy-mode nftables --oom-score-adj 0 \
    --conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0
  await 60 "a Service's address works" timeout 2 bash -c ": </dev/tcp/${services%.*}.1/443"
}

# volumes prints enough empty ones for all scenarios. None is used twice. Claims may grow to their size.
volumes() {
  local n
  cat <<END
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: standard, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: kubernetes.io/no-provisioner
allowVolumeExpansion: true
END
  for n in {1..96}; do
    mkdir "$work/volumes/$n"
    cat <<END
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: volume-$n}
spec:
  capacity: {storage: 200Gi}
  storageClassName: standard
  persistentVolumeReclaimPolicy: Delete # as in a cloud; here nothing deletes them
  accessModes: [ReadWriteOnce]
  local: {path: $work/volumes/$n}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}
END
  done
}
