# For deploy/kubernetes-check: its programs, which are unpacked below .cache and not
# installed, and its images, which are made of this machine's files.

kubernetes=1.34
tools=$(mkdir -p .cache && realpath .cache)/kubernetes-$kubernetes

need() {
  local program
  for program; do
    command -v "$program" >/dev/null || fail "$program is missing: install it"
  done
}

# once NAME COMMAND... fills a directory of $tools, unless an earlier run has completed it.
once() {
  local dir=$tools/$1
  shift
  [[ ! -e $dir.complete ]] || return 0
  step "download into $dir"
  rm -rf "$dir"
  mkdir -p "$tools"
  "$@" "$dir"
  touch "$dir.complete"
}

from_conda_forge() {
  need micromamba
  micromamba create -qy -c conda-forge --override-channels -p "$1" \
    kubernetes-{server,node,client}="$kubernetes" kubernetes-helm=4 etcd coredns
}

from_debian() {
  local package
  need apt-get dpkg
  mkdir "$1"
  (cd "$1" && apt-get download -q containerd runc containernetworking-plugins) || fail "run apt-get update, and try again"
  for package in "$1"/*.deb; do
    dpkg -x "$package" "$1"
    rm "$package"
  done
}

from_maven() {
  need mvn
  mvn -B -q -f e2e/testdata/pom.xml dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory="$1"
}

jars=kafka-$(sha256sum e2e/testdata/pom.xml | cut -c 1-8)

fetch_tools() {
  once conda from_conda_forge
  once debian from_debian
  once "$jars" from_maven
}

# image ROOT CONFIG TAG... packs a directory as an image of one layer, for ctr images import.
image() {
  local root=$1 config=$2 dir=$1.image tags
  shift 2
  mkdir "$dir"
  tar --numeric-owner -C "$root" -cf "$dir/layer.tar" .
  printf '{"architecture":"%s","os":"linux","config":%s,"rootfs":{"type":"layers","diff_ids":["sha256:%s"]}}' \
    "$(dpkg --print-architecture)" "$config" "$(sha256sum "$dir/layer.tar" | cut -d ' ' -f 1)" >"$dir/config.json"
  tags=$(printf '"check.invalid/%s",' "$@")
  printf '[{"Config":"config.json","RepoTags":[%s],"Layers":["layer.tar"]}]' "${tags%,}" >"$dir/manifest.json"
  tar -C "$dir" -cf "$root.tar" manifest.json config.json layer.tar
  rm -rf "$root" "$dir"
}

make_images() {
  local root=$work/images
  mkdir -p "$root"/{pause,lockstep/usr/local/bin}
  gcc -static -x c -o "$root/pause/pause" - <<'END'
#include <signal.h>
#include <unistd.h>
int main(void) { signal(SIGTERM, _exit); for (;;) pause(); }
END
  image "$root/pause" '{"Entrypoint":["/pause"]}' pause:1

  # As the Dockerfile's. The second tag is what an upgrade rolls out.
  make -s build BIN="$root/lockstep/usr/local/bin/lockstep"
  image "$root/lockstep" '{"Entrypoint":["lockstep"],"Env":["PATH=/usr/local/bin"],"User":"65532:65532"}' lockstep:1 lockstep:2

  kafka_files "$root/kafka"
  image "$root/kafka" '{"Cmd":["/bin/sh","/run.sh"],"User":"1000"}' kafka:1
}

# kafka_files DIR stands in for apache/kafka. The same class of Kafka's makes server.properties of
# the environment, and formats the volume.
kafka_files() {
  local root=$1 java
  java=$(dirname "$(dirname "$(realpath "$(command -v java)")")")
  mkdir -p "$root"/{bin,tmp,opt/java/bin,opt/kafka/{bin,config},etc/kafka/docker,mnt/shared/config}
  chmod 1777 "$root/tmp"
  chown 1000 "$root/opt/kafka/config"
  cp /bin/dash "$root/bin/sh"
  cp /bin/{chmod,env,mkdir,sed} "$root/bin"
  cp "$java/bin/java" "$root/opt/java/bin"
  tar -C "$java" --dereference --exclude src.zip --exclude ct.sym -cf - conf lib | tar -C "$root/opt/java" -xf -
  ldd /bin/{chmod,dash,env,mkdir,sed} "$java"/{bin/java,lib/server/libjvm.so,lib/lib{zip,nio,net}.so} |
    grep -oP '\s\K/\S+' | grep -v "^$java" | sort -u | xargs cp --dereference --parents -t "$root"
  # The libraries for zstd, lz4 and snappy still ask for these parts of libc.
  cp --dereference --parents -t "$root" "/lib/$(gcc -print-multiarch)"/lib{pthread.so.0,dl.so.2,rt.so.1}
  cp -r "$tools/$jars" "$root/opt/kafka/libs"
  cat >"$root/run.sh" <<'END'
java() { exec /opt/java/bin/java $KAFKA_HEAP_OPTS -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp '/opt/kafka/libs/*' "$@"; }
said=$(java kafka.docker.KafkaDockerWrapper setup --default-configs-dir /etc/kafka/docker \
  --mounted-configs-dir /mnt/shared/config --final-configs-dir /opt/kafka/config 2>&1) ||
  case $said in *"already formatted"*) ;; *) echo "$said" && exit 1 ;; esac
java kafka.Kafka /opt/kafka/config/server.properties
END
  kafka_tool "$root/opt/kafka/bin/kafka-configs.sh" kafka.admin.ConfigCommand
  kafka_tool "$root/opt/kafka/bin/kafka-topics.sh" org.apache.kafka.tools.TopicCommand
  chmod -R a+rX "$root"
}

# kafka_tool FILE CLASS
kafka_tool() {
  install /dev/stdin "$1" <<END
#!/bin/sh
exec /opt/java/bin/java \$KAFKA_HEAP_OPTS -XX:TieredStopAtLevel=1 -cp '/opt/kafka/libs/*' $2 "\$@"
END
}
