#!/usr/bin/env bash
# make test-system: the Rust tests and scripts that `make test` omits, because they are slow or need
# other programs. TESTS="alerts::" runs only those whose name contains one of the words.
#
# With the number of a share as its argument, it runs all Rust tests of that share. That includes
# those of `make test`, because any of them may be a sweep.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"
# shellcheck source=ops/make/test/shares.sh
. ops/make/test/shares.sh

# Installs what is missing, or lists all of it if that is impossible.
provide_tools() {
    PATH="$PATH:/usr/sbin:/sbin"
    local packages=() others=() tool
    for tool in "${CHROMIUM:-chromium}:chromium" curl ip:iproute2 jq nft:nftables node:nodejs \
        npm openssl tmux xz:xz-utils; do
        have "${tool%:*}" || packages+=("${tool##*:}")
    done
    has_venv || packages+=(python3 python3-venv)
    has_faketime || packages+=(libfaketime)
    for tool in "${ETCD:-etcd}" "${ETCDCTL:-etcdctl}" "${PROMETHEUS:-prometheus}" \
        "${PROMTOOL:-promtool}"; do
        have "$tool" || have apt-get || others+=("$tool")
    done

    local missing=()
    if ! have apt-get || { [ ${#packages[@]} != 0 ] && [ "$(id -u)" != 0 ] && ! have sudo; }; then
        missing=("${packages[@]}" "${others[@]}")
    fi
    [ -n "${TESTS:-}" ] || has_namespaces || missing+=("the right to create network namespaces")
    [ ${#missing[@]} = 0 ] ||
        die "these are missing, and cannot be installed here:$(printf '\n  %s' "${missing[@]}")"

    [ ${#packages[@]} = 0 ] || apt_install "${packages[@]}"
    # This download takes as long as the others together.
    need_grafana_library &
    local library=$!
    need_etcd_series 3.5 3.6 3.7
    need_etcd
    need_promtool
    need_compose
    wait "$library"
}

each_test_program() {
    cargo test --locked --workspace "${without_jemalloc[@]}" --tests -- "$@" 2>/dev/null
}

# list_tests TEST_OPTION...
list_tests() { each_test_program --list "$@" | sed -n 's/: test$//p' | sort -u; }

# Prints the tests with `#[ignore = "on request: …"]`. Only a run that skips them shows the reason.
tests_on_request() {
    local ignored
    mapfile -t ignored < <(list_tests --ignored)
    each_test_program --exact "${ignored[@]}" |
        sed -n 's/^test \([^ ]*\) .* ignored, on request.*/\1/p' | sort -u
}

need_build_tools
skip_optimising_unit_tests
step "tools" provide_tools
step "build" cargo test --locked --workspace "${without_jemalloc[@]}" --tests --no-run
if [ $# = 1 ]; then
    selected=$(list_tests | in_share "$1")
else
    read -ra filters <<<"${TESTS:-}"
    selected=$(list_tests --ignored "${filters[@]}")
fi
[ -n "$selected" ] || die "no test matches \`${TESTS:-}\`; \`make test\` has the quick ones"
on_request=$(tests_on_request)
mapfile -t names < <(comm -23 <(echo "$selected") <(echo "$on_request"))
[ ${#names[@]} != 0 ] || die "these tests run only on request; their \`#[ignore]\` says how"
step "tests" run_tests --workspace --tests -- --include-ignored --exact "${names[@]}"
