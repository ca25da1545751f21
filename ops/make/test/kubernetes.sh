#!/usr/bin/env bash
# make kubernetes: runs a real API server on kvraft, and the Helm chart on a real Kubernetes.
# TESTS="-k rollback" selects tests.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

[ "$(id -u)" = 0 ] || cannot_run "the kubelet needs root"
need_namespaces
place=$target/kubernetes
PATH="$place/python/bin:$place/debian/usr/bin:$place/debian/usr/sbin:$PATH"
need_kubernetes
[ -x "$place/debian/usr/sbin/runc" ] ||
    unpack "$place/debian" containerd runc containernetworking-plugins busybox-static
have iptables-legacy || apt_install iptables
have dnsmasq || apt_install dnsmasq-base
pip_install "$place/python" tests/hosts/requirements.txt
need_etcd
build_quick

[ -n "${TESTS:-}" ] || TESTS="-k example" step "controllers" bash ops/make/test/controllers.sh

say "images"
umask 022
images=$place/images
rm -rf "$images"
install -D -s -t "$images/kvraft/usr/bin" "$bin"/{kvctl,kvnode}
ldd "$bin/kvctl" "$bin/kvnode" | grep -oP '\s\K/\S+' | sort -u |
    xargs cp -L --parents -t "$images/kvraft"
bash ops/make/package/image.sh "$images/kvraft" test "$images/kvraft.tar" kvnode run
install -D -t "$images/busybox/usr/bin" "$(find "$place/debian" -path '*bin/busybox')"
for applet in sleep ls cat; do ln -s busybox "$images/busybox/usr/bin/$applet"; done
bash ops/make/package/image.sh "$images/busybox" test "$images/busybox.tar" sleep 86400

# The kubelet gets a subtree of each cgroup hierarchy, and sees nothing else.
cgroups=()
remove_cgroups() {
    local group
    for group in "${cgroups[@]}"; do find "$group" -depth -type d -delete; done
}
trap remove_cgroups EXIT
while IFS=: read -r _ controllers path; do
    parent=/sys/fs/cgroup/${controllers#name=}$path
    [ -n "$controllers" ] || continue
    mkdir "$parent/kvraft-$$"
    cgroups+=("$parent/kvraft-$$")
    [ "$controllers" != cpuset ] || cp "$parent"/cpuset.{cpus,mems} "$parent/kvraft-$$"
done </proc/self/cgroup

export KUBERNETES_FILES=$place CGROUPS="${cgroups[*]}"
# shellcheck disable=SC2086
test_on_hosts "$place/python/bin/python" test_api_server test_from_etcd test_chart ${TESTS:-}
