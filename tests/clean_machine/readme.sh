#!/usr/bin/env bash
# Runs the README's commands in one shell, and fetches each page whose address they print.
# tests/live/commands/manual.rs compares their output with the README.
set -euo pipefail
output=$(mktemp)
page=$(mktemp)
pages=0

fail() {
    echo "error: $*" >&2
    exit 1
}

fetch() { curl --silent --show-error --fail --location --noproxy '*' --max-time 60 "$@"; }

# fetch_page ADDRESS: also fetches its scripts and styles, without which it would be blank.
fetch_page() {
    local origin asset
    origin=$(cut -d / -f 1-3 <<<"$1")
    fetch --output "$page" "$1" || fail "$1 does not work"
    while read -r asset; do
        fetch --output /dev/null "$origin$asset" || fail "$1 lacks $asset"
    done < <(grep -oP '(src|href)="\K/[^"]*\.(js|css)\b' "$page")
    echo "fetched $1"
    if grep -qi '<html' "$page"; then pages=$((pages + 1)); fi
}

mapfile -t lines <README.md
for number in "${!lines[@]}"; do
    [[ ${lines[number]} = '$ '* ]] || continue
    command=${lines[number]#'$ '}
    echo "\$ $command"
    code=0
    eval "$command" >"$output" 2>&1 || code=$?
    cat "$output"
    if [[ ${lines[number + 1]} = error:* ]]; then
        [ "$code" != 0 ] || fail "the README shows an error for: $command"
    else
        [ "$code" = 0 ] || fail "exit code $code from: $command"
    fi
    # Grafana's address answers only after a further command, which needs Docker.
    while read -r address; do
        fetch_page "$address"
    done < <(sed '/^Grafana was not started/,$d' "$output" | grep -oP 'http://127\.0\.0\.1:[^\s,]*')
done
[ "$pages" -ge 2 ] || fail "the commands must print the addresses of the console and of Prometheus"
