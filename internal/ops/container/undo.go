package container

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// BackFile is in the first machine's folder if Back returns one.
const BackFile = "compose.back.yaml"

// needsBack reports whether a new container of the user's own files would differ from the old one in more than its records.
func (b *Broker) needsBack(m Move) bool {
	if len(b.Files) == 0 {
		return b.running.autoRemove
	}

	words := slices.Concat(b.start())
	anonymous := slices.ContainsFunc(m.Records.kept, func(kept Mount) bool { return kept.anonymous })
	byHostname := m.Records.pinned != "" && b.Hostname == "" && !b.HostNetwork && b.variables(keyLogDirs) == nil
	return byHostname || anonymous && m.Records.copied != nil || !slices.Equal(words, formatOnce(words, m.ClusterID))
}

// Back returns the Compose file with which the broker finds its records after a failed move, nil if it needs none.
func (b *Broker) Back(m Move) ([]byte, error) {
	if !b.needsBack(m) {
		return nil, nil
	}

	p := newProject(Node{}, b.HostNetwork)
	s := &service{Environment: environment{}}
	if len(b.Files) == 0 {
		b.describe(p, s)
		s.Options = maps.Clone(s.Options)
		s.Options["container_name"] = b.Service
		if !b.HostNetwork {
			s.Networks = b.Networks
			s.Ports = append([]Port{}, b.Ports...)
		}
	}
	p.Services = map[string]*service{b.Service: s}
	delete(p.Volumes, nodeVolume)

	if m.Records.pinned != "" && !b.HostNetwork {
		s.Hostname = oldHostname
	}
	words := formatOnce(slices.Concat(b.start()), m.ClusterID)
	s.Entrypoint, s.Command = words[:1], words[1:]

	m.Records.copied = nil // they go back into the container
	m.keepRecords(p, s)
	return encode(fileHead+"# After a move that failed, the broker finds its records only with this file.\n", p)
}

// undo writes the function that ends a failed move with the broker as it was. Once the node has been in a cluster, it has changed
// the topics' configs, and may have the only copy of offsets. So it then stays.
func (b *Broker) undo(w *script, m Move) {
	w.line("\nundo() {")
	w.line("  trap '' HUP INT TERM PIPE")
	w.line("  set +e")
	w.line(`  rm -f "$file.new"`)
	w.line(`  if [ -n "$node_started" ]; then`)
	w.line(`    compose logs --tail 30 "$service" ` + NodeService + ` >&2`)
	fmt.Fprintf(w, "    if ! { compose stop %s && compose %s </dev/null >/dev/null 2>&1; }; then\n", NodeService, b.inNode(nil, "--unused"))
	w.line(`      compose up --detach --no-deps "$service" ` + NodeService)
	w.line("      keep")
	w.line(`      fail "the node may have served clients, so the move stays: mend what the logs above say, and run this again, or see ` + wayBack + `"`)
	w.line("    fi")
	w.line("  fi")

	w.line(`  if [ -e "$file" ]; then`)
	w.line(`    compose stop --timeout 120 "$service" || fail "the broker's new container does not stop: see docker compose ps"`)
	w.line("    compose rm --force " + NodeService)
	if len(b.Files) == 0 {
		w.line(`    compose rm --force "$service"`)
	}
	w.line("  fi")

	w.line("  if run >/dev/null 2>&1; then")
	if m.Records.copied != nil {
		w.line(`    root rm -rf "$copies" "$copies.part"`)
	}
	w.line(`    rm -f "$file"`)
	w.line("  else")
	b.recreate(w, m)
	w.line("  fi")

	if f := b.image().flags; f != nil {
		for _, words := range f.before {
			w.line(`  echo "This is not undone:" %s >&2`, Command(words...))
		}
	}
	w.WriteString(startOld)
	w.line("}")
}

// startOld watches the container, because a broker exits while ZooKeeper remembers its predecessor.
const startOld = `  for _ in 1 2 3; do
    docker start "$old" >/dev/null && sleep 20
    [ "$(inspect '{{.State.Status}}')" != running ] ||
      fail "the move is undone, and the broker's container runs as it did before: mend the cause above, and run this again"
  done
  fail "the move is undone, but the broker does not stay up: see docker logs $old"
`

// recreate writes commands that make the old container again, because Compose removes it when it creates the new one. Compose
// hands its anonymous volumes on. If a step fails, the override stays, which says where the records are.
func (b *Broker) recreate(w *script, m Move) {
	w.line(`    stuck() { fail "the old container cannot be made again. Its records are where $file mounts them: mend the cause above, and run this again"; }`)

	compose := "before"
	if b.needsBack(m) {
		compose = `before --file "$file.back"`
		w.line(`    (umask 077 && sed "s/`+oldHostname+`/$host/g" "$folder"/%s >"$file.back") || stuck`, BackFile)
		w.line(`    echo "Until the move, add --file $file.back to docker compose. Without it a new container does not find the records." >&2`)
	}
	if m.Records.copied != nil {
		w.line(`    compose rm --force "$service" || stuck # or the next container may inherit the mount of the copy`)
	}
	w.line(`    ` + compose + ` up --no-start --no-deps "$service" || stuck`)
	w.line(`    old=$(container "$service")`)

	for _, dir := range m.Records.copied {
		w.line(`    : >"$file.new"`)
		w.line(`    { root tar -c --numeric-owner -C "$copies" %s || rm "$file.new"; } | docker cp - "$old":/ && rm "$file.new" || stuck`, "./"+strings.TrimPrefix(dir, "/"))
	}
	for _, dir := range m.Records.dirs {
		if b.Kind() == "" {
			w.line(`    docker cp "$old":%s - >/dev/null || stuck`, dir+"/meta.properties")
		}
	}

	w.line(`    rm -f "$file"`)
	if m.Records.copied != nil {
		w.line(`    root rm -rf "$copies.undone"`)
		w.line(`    root mv "$copies" "$copies.undone"`)
		w.line(`    echo "Delete $copies.undone when the broker serves again." >&2`)
	}
}
