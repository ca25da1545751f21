#!/usr/bin/env bash
# make clients: runs the examples of other languages' etcd clients against three nodes. See
# tests/clients/README.md.
# shellcheck source=ops/make/common.sh
. "$(dirname "$0")/../common.sh"

place=$target/clients
examples=tests/clients
pip_install "$place/python" "$examples/python/requirements.txt"
npm_install "$place/node" "$examples/node"
need_go_modules
go test -C tests/go -c -o "$place/go/examples" ./client
have mvn || apt_install maven
have javac || apt_install default-jdk-headless
if ! cmp -s "$examples/java/pom.xml" "$place/java/installed"; then
    rm -rf "$place/java"
    mvn --quiet --batch-mode --file "$examples/java/pom.xml" -DoutputDirectory="$place/java" \
        org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies
    cp "$examples/java/pom.xml" "$place/java/installed"
fi
build_quick

KVRAFT_HOME=$(mktemp -d)
export KVRAFT_HOME
trap 'rm -rf "$KVRAFT_HOME"' EXIT
export NODE_PATH=$place/node/node_modules PATH=$bin:$PATH

# run COMMAND...: against a cluster of its own, which ends with it.
run() { "$bin/kvctl" --name clients cluster run -n 3 -- timeout 120 "$@"; }
say "the clients' examples"
run "$place/python/bin/python" "$examples/python/grpc_examples.py"
run "$place/python/bin/python" "$examples/python/json_examples.py"
run node "$examples/node/examples.js"
run "$place/go/examples" -test.v
run java -enableassertions --class-path "$place/java/*" "$examples/java/Examples.java"

say "gRPC's C core with several endpoints: at the nodes and through the relay"
for tls in "" --tls; do
    # shellcheck disable=SC2016
    "$bin/kvctl" --name clients cluster run -n 3 $tls -- timeout 120 bash -ec \
        '"$@"; eval "$("$0" env --client app)"; "$@"' \
        "$bin/kvctl" "$place/python/bin/python" "$examples/python/several_endpoints.py"
done
