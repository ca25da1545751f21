//! kvctl and etcdctl with users.

use serde_json::json;

use crate::support::terminal::Terminal;
use crate::support::{TestCluster, decode_output};
use crate::tls::tls_cluster::{TlsCluster, words};
use crate::users::user_cluster::{DENIED, NO_USER, UserCluster, password};

#[test]
fn users_and_roles_are_managed_and_shown() {
    let it = TlsCluster::with("-n 1");
    it.fails("auth enable", "kvctl user add root");
    assert_eq!(it.json("auth status")["enabled"], false);
    let it = UserCluster::new(it);
    let json = |line: &str| {
        serde_json::from_str::<serde_json::Value>(&it.ok_as("root", &format!("{line} -o json")))
            .unwrap()
    };
    assert_eq!(it.ok("auth status"), "authentication is enabled\n");
    it.ok_as("root", "role grant-permission app read ff --hex --from-key");
    it.ok_as("root", "role grant-permission app write a c");
    let permissions = json!([
        {"access": "write", "key": "a", "range_end": "c"},
        {"access": "readwrite", "key": "app/", "range_end": "app0"},
        {"access": "read", "key_b64": "/w==", "range_end": "\0"},
    ]);
    assert_eq!(json("role get app")["permissions"], permissions);
    assert!(it.ok_as("alice", "role get app").contains("readwrite  the prefix app/"));
    it.fails_as("root", "role revoke-permission app a", "permission is not granted");
    it.ok_as("root", "role revoke-permission app a c");
    assert_eq!(json("user get alice")["roles"], json!(["app"]));
    assert_eq!(json("role list")["roles"], json!(["app", "root"]));
    it.ok_as("root", "role delete app");
    assert_eq!(it.ok_as("alice", "user get alice"), "alice has no roles\n");
    it.ok_as("root", "user delete alice");
    assert_eq!(it.ok_as("root", "user list"), "root\n");
    it.fails_as("root", "user delete root", "invalid auth management");
    it.ok_as("root", "auth disable");
    it.ok("put k v");
    it.ok_as("root", "get k");
}

#[test]
fn every_command_for_keys_needs_a_user_with_the_right() {
    let it = UserCluster::of(1);
    it.ok_as("root", "put other/k v");
    for line in [
        "put KEY/k v",
        "get KEY/k",
        "get KEY/k --stale",
        "get KEY/ --prefix --sort-by value",
        "scan KEY/",
        "cas KEY/new v --expect-absent",
        "del KEY/k",
        "del KEY/ --prefix",
        "lock KEY/lock -- true",
    ] {
        it.fails(&line.replace("KEY", "app"), NO_USER);
        it.fails_as("alice", &line.replace("KEY", "other"), DENIED);
        it.ok_as("alice", &line.replace("KEY", "app"));
    }
    for line in ["export", "compact", "defrag --endpoints ADDRESS", "watch other/k", "user list"] {
        it.fails_as("alice", &line.replace("ADDRESS", &it.address(1, "grpc")), DENIED);
    }
    assert!(it.ok_as("root", "export").contains("other/k"));
    it.ok_as("root", "bench --duration 200ms --clients 4 --connections 2");
    it.fails("verify --duration 1s --faults none", "--user NAME");
    let wrong = it.run("get app/k --user alice:wrong");
    assert!(
        wrong.err.contains("can see a password")
            && wrong.err.contains("invalid user ID or password")
    );
}

#[test]
fn the_largest_request_still_fits_with_its_caller() {
    let it = UserCluster::of(3);
    let (user, value) =
        (format!("--user=alice:{}", password("alice")), vec![b'v'; (1536 << 10) - 96]);
    let ended = it.home.run_with(&["put", "app/k", "-", &user], &value);
    assert_eq!(ended.code, 0, "{}", ended.err);
}

#[test]
#[ignore = "needs tmux"]
fn a_password_is_typed_unseen() {
    let cluster = TestCluster::local(1);
    let type_line = |terminal: &Terminal, prompt: &str, text: &str| {
        terminal.until(prompt, |screen| screen.trim_end().ends_with(prompt));
        terminal.press(text);
        terminal.press("Enter");
    };
    for (repeated, end) in [("typo", "passwords differ"), ("Geheimnis", "ended with 0")] {
        let terminal = Terminal::run(&cluster, "user add root", "");
        type_line(&terminal, "New password of root:", "Geheimnis");
        type_line(&terminal, "Repeat it:", repeated);
        assert!(!terminal.until(end, |screen| screen.contains(end)).contains("Geheimnis"));
    }
    cluster.ok("auth enable");
    let terminal = Terminal::run(&cluster, "put k v", "KVRAFT_USER=root");
    type_line(&terminal, "Password of root:", "Geheimnis");
    assert!(
        !terminal.until("the put", |screen| screen.contains("ended with 0")).contains("Geheimnis")
    );
    let mut get = cluster.command("get k --user root");
    assert_eq!(decode_output(get.env("KVRAFT_PASSWORD", "Geheimnis").output().unwrap()).out, "v\n");
}

#[test]
#[ignore = "needs curl"]
fn names_may_use_any_script_but_no_control_characters() {
    let it = UserCluster::of(1);
    it.add_user("利用者");
    assert_eq!(it.ok_as("利用者", "user get 利用者"), "利用者 has no roles\n");
    let (why, token) = ("at most 256 bytes and no control characters", it.token("root"));
    for name in ["a\nb", "a\x1b[2J", "a\u{202e}b", &"x".repeat(300)] {
        assert!(it.home.fails(2, &["role", "add", name]).contains(why));
        for path in ["user/add", "role/add"] {
            let (address, body) = (it.address(1, "grpc"), json!({ "name": name }));
            let answer =
                it.curl(&format!("-H authorization:{token} {address}/v3/auth/{path} -d {body}"));
            assert!(answer.contains(why), "{answer}");
        }
    }
    assert!(it.run_as("root", "user add bob").err.contains("the password is empty"));
}

#[test]
#[ignore = "needs etcdctl"]
fn etcdctl_manages_users_unchanged() {
    let it = TlsCluster::with("-n 1");
    let endpoint = it.address(1, "grpc");
    let etcdctl = |line: &str| it.tool("etcdctl", &format!("--endpoints {endpoint} {line}"));
    for (line, code, text) in [
        ("user add root:pw", 0, "User root created"),
        ("user add bob --new-user-password pw", 0, "User bob created"),
        ("role add app", 0, "Role app created"),
        ("role grant-permission app readwrite app/ --prefix", 0, "Role app updated"),
        ("user grant-role bob app", 0, "Role app is granted to user bob"),
        ("auth enable", 0, "Authentication Enabled"),
        ("put app/k v", 1, NO_USER),
        ("--user bob:wrong put app/k v", 2, "authentication failed"),
        ("--user bob:pw put app/k v", 0, "OK"),
        ("--user bob:pw put k v", 1, DENIED),
        ("--user bob:pw lock app/lock true", 0, ""),
        ("--user bob:pw endpoint health", 0, "is healthy"),
        ("--user root:pw user get bob --detail", 0, "[app/, app0) (prefix app/)"),
        ("--user root:pw auth disable", 0, "Authentication Disabled"),
        ("--user root:pw get app/k", 0, "app/k\nv\n"),
    ] {
        let ended = etcdctl(line);
        assert!(
            (ended.code == 0) == (code == 0) && ended.out.contains(text),
            "{line}: {}",
            ended.out
        );
    }
}

#[test]
#[ignore = "slow"]
fn verify_checks_changing_rights_and_restores_the_cluster() {
    let it = TlsCluster::with("-n 3");
    let verify = "verify --users --duration 4s --rate 100 --workloads register,watch --faults kill";
    let result = it.json(verify);
    let expectations = result["expectations"].as_array().unwrap();
    let rights = expectations.iter().find(|it| it["name"] == "rights").unwrap();
    assert_eq!((&result["verdict"], &rights["held"]), (&json!("valid"), &json!("yes")), "{result}");
    assert_eq!(it.ok("user list") + &it.ok("role list"), "");

    // A killed run leaves authentication enabled, and the next one cleans up.
    let running = it.spawn(it.kvctl("verify --users --faults none --workloads register"));
    crate::support::wait::wait_until("no users", || running.output().contains("verify-login.json"));
    drop(running);
    it.fails("get k", NO_USER);
    it.run("verify --users --duration 1s --faults none --workloads register");
    assert_eq!(it.ok("user list") + &it.ok("role list"), "");
}
