#!/usr/bin/env bash
# Runs containerd, a kubelet and kube-proxy so that they change nothing on the machine.
# kubernetes.py starts it in the directory with their settings, as the first process of new mount
# and PID namespaces.
set -euo pipefail

if [ $# = 0 ]; then
    for group in $CGROUPS; do echo 0 >"$group/cgroup.procs"; done
    exec unshare --cgroup bash "$0" inside
fi

umount --lazy /sys
mount -t sysfs -o ro sysfs /sys
mount -t tmpfs cgroups /sys/fs/cgroup
while IFS=: read -r _ controllers _; do
    [ -n "$controllers" ] || continue
    mount --mkdir -t cgroup -o "${controllers/name=/none,name=}" cgroup \
        "/sys/fs/cgroup/${controllers#name=}"
done </proc/self/cgroup

mkdir -p lib log bin
mount --bind lib /var/lib
mount --make-shared /var/lib
mount --bind log /var/log
mount --bind /dev/null /dev/kmsg
for part in kernel vm fs; do mount --bind -o ro "/proc/sys/$part" "/proc/sys/$part"; done
# The kubelet insists on these values.
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1; do
    echo "${setting#*=}" >"${setting#*/}"
    mount --bind "${setting#*/}" "/proc/sys/${setting%=*}"
done
for tool in ip{,6}tables{,-save,-restore}; do
    ln -s "$(command -v xtables-legacy-multi)" "bin/$tool"
done
PATH=$PWD/bin:$PATH

containerd --config containerd.toml >containerd.log 2>&1 &
until [ -S /run/containerd/containerd.sock ]; do sleep 0.1; done
for image in kvraft busybox; do
    ctr -n k8s.io images import --base-name "localhost/$image" "$KUBERNETES_FILES/images/$image.tar"
done
kube-proxy --kubeconfig "$KUBECONFIG" --hostname-override machine --oom-score-adj 0 \
    --masquerade-all --conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 \
    --conntrack-tcp-timeout-close-wait 0 >kube-proxy.log 2>&1 &
kubelet --kubeconfig "$KUBECONFIG" --hostname-override machine --node-ip 10.77.0.1 \
    --config kubelet.json >kubelet.log 2>&1 &
wait -n
