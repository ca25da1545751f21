#!/usr/bin/env bash
# make grafana: shows several incidents in a real Grafana, checks the dashboards in a browser, and
# saves screenshots. It uses the installed Grafana, or else the image that kvctl's command starts.
# TESTS="raft byzantine etcd" chooses among the clusters. TESTS=checker tests only the checks, which
# needs no Grafana.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

checker=$target/grafana_browser
results=$target/grafana

test_checker() {
    # Ubuntu has Chromium only as a snap, but GitHub's runners have Chrome.
    CHROMIUM=${CHROMIUM:-$(command -v google-chrome || echo chromium)}
    have "$CHROMIUM" || apt_install chromium
    CHROMIUM=$(command -v "$CHROMIUM")
    export CHROMIUM
    npm_install "$checker" tests/grafana_browser
    # Node and TypeScript resolve packages relative to the importing file.
    cp tests/grafana_browser/* "$checker/"
    node "$checker/node_modules/typescript/bin/tsc" --project "$checker"
    node --test-reporter spec "$checker/panels.test.js"
}

# wait_until COMMAND...: the limit allows for the download of the image.
wait_until() {
    local deadline=$((SECONDS + 300))
    until "$@"; do
        [ "$SECONDS" -lt "$deadline" ] || die "timed out: $*; the logs are in $results"
        sleep 1
    done
}

ops_field() { "$bin/kvctl" ops status -o json | jq -er "$1"; }

http() { curl --silent --fail --noproxy '*' --max-time 10 "$@"; }

# An event shows only if its counter was scraped before it.
has_history() {
    http "http://$(ops_field '.side_cars[0].address')/api/v1/query" \
        --data-urlencode 'query=min(sum_over_time(up[1m])) >= 15' |
        jq -e '.data.result | length == 1' >/dev/null
}

grafana_answers() {
    [ -z "$compose" ] || kill -0 "$compose" 2>/dev/null || die "Compose has ended: $(cat "$log")"
    http "http://$address/api/health" >/dev/null
}

# Uses both of the nodes' APIs. During a fault, some requests fail.
run_clients() {
    eval "$(kvctl env)"
    while true; do
        kvctl put key value --timeout 1s || true
        kvctl get key --timeout 1s || true
        "$ETCDCTL" get key --command-timeout 1s || true
        sleep 0.1
    done
}

# start NAME OPTION...: a cluster with its monitoring, under load.
start() {
    cluster=$1
    kvctl cluster up "${@:2}"
    kvctl ops up
    run_clients >"$results/$cluster-clients.log" 2>&1 &
    clients=$!
    if compose_up=$(ops_field .grafana_container.command); then
        if ! docker info >/dev/null || ! docker compose version; then
            cannot_run "this needs Grafana, or a running Docker with Compose"
        fi
        log=$results/$cluster-grafana.log
        address=$(ops_field .grafana_container.address)
        sh -c "$compose_up" >"$log" 2>&1 &
        compose=$!
    else
        log=$KVRAFT_HOME/default/ops/grafana.log
        address=$(ops_field '.side_cars[1].address')
    fi
    start_millis=$(date +%s000)
    wait_until grafana_answers
    wait_until has_history
}

stop() {
    [ -z "$clients" ] || kill "$clients"
    [ -z "$compose" ] || sh -c "${compose_up% up} down"
    clients='' compose=''
    kvctl cluster down --purge
}

# finish: an error in Grafana's log fails the run, even if no panel shows it.
finish() {
    ! grep 'level=error' "$log" || failures+=("$cluster: Grafana has logged these errors")
    stop
}

# look INCIDENT FAULT DASHBOARD...: checks the first screen, and the whole of each DASHBOARD. A
# fault of the kind FAULT must have a mark.
look() {
    say "$cluster, $1"
    node "$checker/check.js" "http://$address" "$start_millis" "$results/$cluster-$1" "${@:2}" ||
        failures+=("$cluster: $1")
}

has_status() { kvctl cluster status -o json | jq -e "$1" >/dev/null; }

heal() {
    kvctl chaos heal
    kvctl cluster wait
    start_millis=$(date +%s000)
}

is_store_full() {
    ! head -c 500000 /dev/zero | kvctl put "large/$SRANDOM" - >/dev/null 2>&1 &&
        has_status '.problems | any(.kind == "alarm-nospace")'
}

show_raft() {
    start raft -n 5 --tls --set storage.quota=4MiB
    # Some panels have data only after a snapshot or an election.
    kvctl snapshot now
    kvctl leader transfer 1
    kvctl chaos partition '1,2|3,4,5'
    wait_until has_status '.health == "degraded"'
    look partition partition "${dashboards[@]}"
    heal
    kvctl chaos kill 3,4,5 --yes
    look lost-quorum kill
    heal
    kvctl chaos disk slow 3 300ms
    wait_until has_status '.health == "degraded"'
    look slow-disk disk-slow
    heal
    wait_until is_store_full
    look full-store ''
    finish
}

show_byzantine() {
    start byzantine -n 4 --consensus bft --set storage.snapshot_log_bytes=65536
    kvctl chaos liar 3 --equivocate --forget-votes --yes
    wait_until has_status '.convicted == [3]'
    look liar liar "${dashboards[@]}"
    finish
}

show_etcd() {
    start etcd -n 5 --engine etcd --etcd-flag=--snapshot-count=10
    kvctl chaos partition '1,2|3,4,5'
    wait_until has_status '.health == "degraded"'
    look partition partition "${dashboards[@]}"
    finish
}

step "the checker" test_checker
[ "${TESTS:-}" != checker ] || exit 0
have curl || apt_install curl
have jq || apt_install jq
need_etcd
need_prometheus
build_quick
PATH=$bin:$PATH

rm -rf "$results"
mkdir -p "$results"
# The developer's own settings must not lead the faults to another cluster.
unset "${!KVRAFT_@}" "${!ETCDCTL_@}"
KVRAFT_HOME=$(mktemp -d)
export KVRAFT_HOME
dashboards=(overview raft storage clients chaos)
clients='' compose='' failures=()
trap 'stop >/dev/null 2>&1 || true; rm -rf "$KVRAFT_HOME"' EXIT

for kind in ${TESTS:-raft byzantine etcd}; do
    case $kind in
    raft) show_raft ;;
    byzantine) show_byzantine ;;
    etcd) show_etcd ;;
    *) die "TESTS takes raft, byzantine, etcd or checker, and not $kind" ;;
    esac
done
say "the screenshots are in $results"
[ ${#failures[@]} = 0 ] || die "these have failed:$(printf '\n  %s' "${failures[@]}")"
