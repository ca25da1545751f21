#!/usr/bin/env bash
# make hosts: standalone nodes on hosts that are network namespaces. TESTS="-k wiped" selects tests.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

need_namespaces
have curl || apt_install curl
have tmux || apt_install tmux
have openssl || apt_install openssl
have systemctl || apt_install systemd
has_faketime || apt_install libfaketime
build_quick

# The tests mostly wait, so several run at once, each in namespaces of its own.
run_one() {
    local output began=$SECONDS
    if output=$(test_on_hosts python3 "$1" 2>&1); then
        echo "ok ($((SECONDS - began)) s) $1"
    else
        printf 'FAILED %s\n%s\n' "$1" "$output"
        return 1
    fi
}
export -f run_one test_on_hosts
export bin
# shellcheck disable=SC2016,SC2086
python3 -B tests/hosts/list_tests.py test_hosts test_bad_input test_commands test_generations \
    test_slow_links test_service test_certificates test_runbooks ${TESTS:-} |
    xargs -r -n 1 -P "${THREADS:-$(($(nproc) + 4))}" bash -c 'run_one "$0"'
