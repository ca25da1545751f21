#!/usr/bin/env bash
# make kubernetes: checks the Helm chart, and runs its pods under the imitation of a kubelet.
# shellcheck source=ops/common.sh
. "$(dirname "$0")/common.sh"

need_namespaces
place=$target/kubernetes
PATH="$place/python/bin:$PATH:$place/helm/bin"
if ! have helm; then
    have micromamba || die "please install Helm (https://helm.sh), which Debian does not package"
    micromamba create --quiet --yes --prefix "$place/helm" --channel conda-forge kubernetes-helm
fi
pip_install "$place/python" tests/hosts/requirements.txt
build_debug
# shellcheck disable=SC2086
test_on_hosts "$place/python/bin/python" test_chart ${TESTS:-}
