//! kvctl with users.

use serde_json::json;

use super::logins::log_in;
use crate::support::TestCluster;
use crate::support::http::HttpClient;
use crate::support::terminal::Terminal;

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
    assert_eq!(
        cluster.with_variable("KVRAFT_PASSWORD", "Geheimnis").ok("get k --user root"),
        "v\n"
    );
}

#[test]
#[ignore = "slow"]
fn names_may_use_any_script_but_no_control_characters() {
    let cluster = TestCluster::local(1).with_users();
    cluster.add_user("利用者");
    assert_eq!(cluster.as_user("利用者").ok("user get 利用者"), "利用者 has no roles\n");
    let why = "at most 256 bytes and no control characters";
    let token = log_in(&cluster, "root");
    let gateway = HttpClient::at(&cluster.endpoint(1)).with_header("authorization", &token);
    for name in ["a\nb", "a\x1b[2J", "a\u{202e}b", &"x".repeat(300)] {
        cluster.fails(2, &["role", "add", name], why);
        for path in ["user/add", "role/add"] {
            let body = json!({ "name": name }).to_string();
            let answer = gateway.post(&format!("/v3/auth/{path}"), &body).body;
            assert!(answer.contains(why), "{answer}");
        }
    }
    cluster.as_user("root").fails(2, "user add bob", "the password is empty");
}

#[test]
#[ignore = "slow"]
fn verify_checks_changing_rights_and_restores_the_cluster() {
    let cluster = TestCluster::local(3);
    let verify = "verify --users --duration 4s --rate 100 --workloads register,watch --faults kill";
    let result = cluster.json(verify);
    let expectations = result["expectations"].as_array().unwrap();
    let rights = expectations.iter().find(|it| it["name"] == "rights").unwrap();
    assert_eq!((&result["verdict"], &rights["held"]), (&json!("valid"), &json!("yes")), "{result}");
    assert_eq!(cluster.ok("user list") + &cluster.ok("role list"), "");
}
