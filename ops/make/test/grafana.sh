#!/usr/bin/env bash
# make grafana: starts Grafana's image during a partition, with the command that kvctl prints. Saves
# a screenshot of each dashboard, and fails if a panel is empty.
# TESTS=checker tests only the search for empty panels, which needs no Docker.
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

# An event shows only if its counter was scraped before it. The supervisor is the sixth target.
has_history() {
    http "http://$(ops_field '.side_cars[0].address')/api/v1/query" \
        --data-urlencode 'query=sum_over_time(up[1m]) >= 15' |
        jq -e '.data.result | length == 6' >/dev/null
}

grafana_answers() {
    kill -0 "$compose" 2>/dev/null || die "Docker Compose has ended: $(cat "$results/grafana.log")"
    http "http://$address/api/health" >/dev/null
}

# Uses both of the nodes' APIs. During the partition, some requests fail.
run_clients() {
    eval "$("$bin/kvctl" env)"
    while true; do
        "$bin/kvctl" put key value --timeout 1s || true
        "$ETCDCTL" get key --command-timeout 1s || true
    done
}

clean_up() {
    set +e
    [ -z "$clients" ] || kill "$clients"
    [ -z "$compose" ] || sh -c "${printed_command% up} down"
    "$bin/kvctl" cluster down --purge
    rm -rf "$KVRAFT_HOME"
}

if [ "${TESTS:-}" = checker ]; then
    test_checker
    exit
fi
if ! docker info >/dev/null || ! docker compose version; then
    cannot_run "this needs a running Docker with Compose; \`make grafana TESTS=checker\` does not"
fi
step "the checker" test_checker
have curl || apt_install curl
have jq || apt_install jq
need_etcd
need_prometheus
build_quick

rm -rf "$results"
mkdir -p "$results"
# The developer's own settings must not lead the partition to another cluster.
unset "${!KVRAFT_@}" "${!ETCDCTL_@}"
KVRAFT_HOME=$(mktemp -d)
export KVRAFT_HOME
clients=
compose=
trap clean_up EXIT

# Some panels have data only with TLS, after a snapshot or after an election.
"$bin/kvctl" cluster up -n 5 --tls
"$bin/kvctl" leader transfer 1
"$bin/kvctl" ops up --no-grafana
start_millis=$(date +%s000)
run_clients >"$results/clients.log" 2>&1 &
clients=$!
wait_until has_history
"$bin/kvctl" snapshot now
"$bin/kvctl" chaos partition '1,2|3,4,5'

printed_command=$(ops_field .grafana_container.command)
address=$(ops_field .grafana_container.address)
say "$printed_command"
sh -c "$printed_command" >"$results/grafana.log" 2>&1 &
compose=$!
wait_until grafana_answers
say "saving screenshots in $results"
node "$checker/check.js" "$address" "$start_millis" "$results" dashboards/*.json
