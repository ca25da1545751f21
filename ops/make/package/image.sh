#!/usr/bin/env bash
# image.sh DIRECTORY TAG ARCHIVE COMMAND...: packs a directory as a container image.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

have umoci || apt_install umoci
files=$1 layout=$1.image image=$1.image:$2 archive=$3
shift 3
install -d -m 1777 "$files/tmp" "$files/var/lib/kvraft"
install -d "$files/etc"
# Without this file, the resolver would ask DNS before /etc/hosts.
echo 'hosts: files dns' >"$files/etc/nsswitch.conf"
tar -C "$files" --owner=0 --group=0 -cf "$files.layer" .
umoci init --layout "$layout"
umoci new --image "$image"
umoci raw add-layer --image "$image" "$files.layer"
umoci config --image "$image" --config.user 65532:65532 --config.env PATH=/usr/bin \
    --config.env KVRAFT_HOME=/tmp/kvraft --config.volume /var/lib/kvraft "${@/#/--config.cmd=}"
umoci gc --layout "$layout"
tar -C "$layout" --owner=0 --group=0 -cf "$archive" .
