#!/usr/bin/env bash
# make test-system: the tests that need etcd, Prometheus, a browser, namespaces or other languages.
# TESTS="alerts::" runs only the Rust tests whose name contains one of the words.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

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
    # Some tests need etcd 3.5.30, and Debian 13 has 3.5.16.
    need_from sid NEWEST_ETCD etcd-server usr/bin/etcd
    need_etcd
    need_promtool
    need_compose
    wait "$library"
}

need_build_tools
step "tools" provide_tools
read -ra filters <<<"${TESTS:-}"
# The two skipped modules are tools that measure the console and take its pictures.
step "etcd, Prometheus, browser and terminal" run_tests --package kvraft --test live -- --ignored \
    --skip console::performance:: --skip console::pictures:: "${filters[@]}"
[ ${#filters[@]} = 0 ] || exit 0
step "several hosts" bash ops/make/test/hosts.sh
step "dashboards" bash ops/make/test/dashboards.sh
step "other languages' clients" bash ops/make/test/clients.sh
step "recipes for applications" bash ops/make/test/recipes.sh
# Each of the remaining steps needs a build of its own.
is_full_tier || exit 0
step "the lessons' playable file" bash ops/make/package/lessons.sh
# This step is last because it leaves programs with other features behind.
step "OpenTelemetry" bash ops/make/test/otel.sh
