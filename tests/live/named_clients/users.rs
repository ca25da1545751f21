//! `kvctl chaos test` with users. Nobody can log in as root.

use std::fs;

use serde_json::Value;

use super::words;
use crate::support::{Home, decode_output};

const HEAD: &str = "name = 't'\nteaches = 't'\nnodes = 1\nlasts = '1m'\nclients = ['app']\n";

/// Enables authentication, and logs in as a user that has only the key `k`.
const LOG_IN: &str = r#"set -e
    tls=${ETCDCTL_CERT:+--cacert $ETCDCTL_CACERT --cert $ETCDCTL_CERT --key $ETCDCTL_KEY}
    api() { curl -sN $tls $ETCDCTL_ENDPOINTS/v3/$1 -d "$2" -H "Authorization: $token"; }
    api auth/user/add '{"name":"root","options":{"no_password":true}}'
    api auth/user/grant '{"user":"root","role":"root"}'
    api auth/user/add '{"name":"app","password":"secret"}'
    api auth/role/add '{"name":"app"}'
    api auth/role/grant '{"name":"app","perm":{"permType":"READWRITE","key":"aw=="}}'
    api auth/user/grant '{"user":"app","role":"app"}'
    api auth/user/list '{}' | grep -F '["app","root"]'
    api auth/enable '{}'
    token=$(api auth/authenticate '{"name":"app","password":"secret"}')
    token=$(echo "$token" | sed 's/.*"token":"\([^"]*\)".*/\1/')
    put() { api kv/put '{"key":"aw=="}'; }
    watch() {
        seen=$(mktemp -p .)
        api watch '{"create_request":{"key":"aw==","start_revision":'$1'}}' >$seen &
        until grep -qE "$2" $seen; do sleep 0.02; done
    }
"#;

/// Runs `script` without faults and then with `fault`, and returns the kinds of the findings.
fn findings(options: &str, fault: &str, script: &str) -> Vec<String> {
    let home = Home::new();
    fs::write(home.path().join("s.toml"), format!("{HEAD}[[step]]\ndo = '{fault}'")).unwrap();
    let line = format!("chaos test -o json --scenario s.toml --repeat 0 {options} -- sh -c");
    let mut command = home.command(&words(&line));
    command.arg(format!("{LOG_IN}{script}")).current_dir(home.path());
    let output = decode_output(command.output().unwrap());
    assert_eq!(output.code, 0, "{}{}", output.out, output.err);
    let result: Value = serde_json::from_str(&output.out).unwrap();
    let findings = result["findings"].as_array().unwrap();
    findings.iter().map(|finding| finding["kind"].as_str().unwrap().to_owned()).collect()
}

/// The gap needs both a compaction and kvctl's own watch of all keys.
fn assert_compaction_leaves_a_gap(options: &str) {
    let script = "put; put; watch 1 'events|compact_revision'; watch 0 created";
    assert_eq!(findings(options, "client compact-watch app", script), ["watch-gap"]);
}

#[test]
#[ignore = "needs curl"]
fn the_watch_of_an_ordinary_user_is_compacted_with_tls() {
    assert_compaction_leaves_a_gap("--tls");
}

#[test]
#[ignore = "needs curl and etcd"]
fn the_watch_of_an_ordinary_user_is_compacted_on_etcd() {
    let binary = std::env::var("ETCD").unwrap_or("etcd".into());
    assert_compaction_leaves_a_gap(&format!("--engine etcd --binary {binary}"));
}

#[test]
#[ignore = "needs curl"]
fn refusals_are_recorded_with_their_fault_and_without_the_token() {
    let script = r#"put || is_reset=yes
        put; watch 0 'created|error'; api lease/keepalive '{"ID":7}'
        kvctl chaos status
        if grep -rqFe "$token" $KVRAFT_HOME; then exit 3; fi
        for method in ${is_reset:+Put Watch LeaseKeepAlive}; do
            grep "\"$method\".*invalid auth token.*\"fault\":1" $KVRAFT_HOME/*/calls.jsonl
        done"#;
    assert_eq!(findings("", "client expire-token app", script), ["token-never-renewed"]);
}
