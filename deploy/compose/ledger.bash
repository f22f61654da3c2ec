# What the applications of deploy/compose-move-check have written and read. A record is a line of
# partition, offset and value, as Kafka's console consumer prints it.
# shellcheck disable=SC2154 # the check sets dir and ledger

# wrong TEXT notes a fault that need not end the run, so that one run shows them all.
wrong() { echo "wrong: $*${current:+ (in the step: $current)}" | tee -a "$dir/wrong" >&2; }

acknowledged() {
  awk -F '[":,{}]+' '/"producer_send_success".*}$/ {
    for (i = 2; i < NF; i++) field[$i] = $(i + 1)
    print "Partition:" field["partition"] "\tOffset:" field["offset"] "\t" field["value"]
  }' "${1:-$ledger/producer}"
}

# missing FILE prints the records of $dir/expected that the file lacks.
missing() { awk 'FILENAME == ARGV[1] { has[$0]; next } !($0 in has)' "$1" "$dir/expected"; }
has_all() { [[ -z $(missing "$1") ]]; }
has_acknowledged() { (($(acknowledged | wc -l) >= $1)); }

# applications_go_on waits for 50 more records, and until the group has read all that are acknowledged.
applications_go_on() {
  await 300 "the producer goes on" has_acknowledged $(($(acknowledged | wc -l) + 50))
  acknowledged >"$dir/expected"
  await 300 "the consumer has read all of $dir/expected" has_all "$ledger/consumer"
}

stage_undisturbed() {
  local app
  for app in producer consumer; do
    (($(wc -l <"$ledger/$app.starts") == 1)) || wrong "the $app has been restarted; it started at $(paste -sd , "$ledger/$app.starts")"
  done
}

check_ledger() {
  local error
  if error=$(grep -m 1 producer_send_error "$ledger/producer"); then wrong "the producer got an error: $error"; fi
  # A group may read again what it has not committed. This record was committed before the move.
  (($(grep -c $'\t1\\.0$' "$ledger/consumer") == 1)) || wrong "the group has lost its offsets, and read the first record again"
}

# check_once FILE looks for each record of $dir/expected at its offset, and for values that come twice.
check_once() {
  local lost twice
  lost=$(missing "$1" | sed -n 1,3p)
  twice=$(cut -f 3 "$1" | sort | uniq -d | sed -n 1,3p)
  [[ -z $lost ]] || wrong "acknowledged records are lost or at another offset; the first: $lost"
  [[ -z $twice ]] || wrong "records are there twice; the first: $twice"
}

# check_latecomers FILE looks for the values that short-lived producers have written. Saved records have new offsets.
check_latecomers() {
  local lost
  [[ -e $dir/latecomers ]] || return 0
  lost=$(cut -f 3 "$1" | sort | comm -13 - <(sort "$dir/latecomers") | sed -n 1,3p)
  [[ -z $lost ]] || wrong "acknowledged records are lost; the first: $lost"
}
