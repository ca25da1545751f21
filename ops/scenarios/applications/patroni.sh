#!/usr/bin/env bash
# Runs two PostgreSQL servers under Patroni for a minute. Fails if both accept writes at once, or if
# they do not end as one primary and one replica. As an ordinary user, in this directory:
#
#     kvctl chaos test --scenario patroni.toml -- ./patroni.sh
#
# Debian's packages: patroni python3-etcd postgresql. PORT is the first of four free ports.
set -euo pipefail

fail() {
    echo "$*" >&2
    exit 1
}

for directory in /usr/lib/postgresql/*/bin; do PATH=$directory:$PATH; done
type patroni initdb psql >/dev/null || fail "install patroni, python3-etcd and postgresql"
[ "$(id -u)" != 0 ] || fail "PostgreSQL does not run as root"
port=${PORT:-25432}
place=$(mktemp -d)
pids=()
trap 'kill "${pids[@]}" || true; wait; rm -rf "$place"' EXIT
cd "$place"
PGPASSWORD=$(od -An -N16 -tx1 /dev/urandom | tr -d ' ')
export PGPASSWORD PGCONNECT_TIMEOUT=2

# start NAME PORT
start() {
    cat >"$1.yml" <<END
scope: demo
name: $1
log: {format: "$1: %(message)s", traceback_level: DEBUG}
etcd3: {hosts: "$(kvctl env --client "$1" -o name | paste -sd,)"}
restapi:
  listen: 127.0.0.1:$(($2 + 2))
  connect_address: 127.0.0.1:$(($2 + 2))
  authentication: {username: admin, password: "$PGPASSWORD"}
watchdog: {mode: "off"}
bootstrap:
  dcs: {ttl: 20, loop_wait: 2, retry_timeout: 5}
  initdb: [no-sync, auth: scram-sha-256]
postgresql:
  listen: 127.0.0.1:$2
  connect_address: 127.0.0.1:$2
  data_dir: $place/$1
  pgpass: $place/$1.pgpass
  basebackup: {checkpoint: fast}
  parameters: {unix_socket_directories: $place, logging_collector: "on"}
  authentication:
    superuser: {username: postgres, password: "$PGPASSWORD"}
    replication: {username: replicator, password: "$PGPASSWORD"}
END
    patroni "$1.yml" &
    pids+=($!)
}

role() {
    local query="select case when pg_is_in_recovery() then 'replica' else 'primary' end"
    psql -XAtw -h 127.0.0.1 -p "$1" -U postgres -c "$query" 2>/dev/null || echo down
}

start pg-a "$port"
until [ "$(role "$port")" = primary ]; do
    [ "$SECONDS" -lt 30 ] || fail "pg-a did not start"
    sleep 0.2
done
start pg-b $((port + 1))

roles=
while [ "$SECONDS" -lt 60 ]; do
    previous=$roles
    roles="pg-a is $(role "$port"), pg-b is $(role $((port + 1)))"
    [ "$roles" = "$previous" ] || echo "ROLES: $roles"
    [[ $roles != *primary*primary* ]] || fail "there are two primaries"
    sleep 0.2
done
[[ $roles = *primary* && $roles = *replica* ]] || fail "at the end, $roles"
