//! Tests of the life of tokens, and of forged ones.

use ring::rand::SystemRandom;
use ring::signature::Ed25519KeyPair;

use super::*;
use kvraft_kv::auth::{EntryResult, ROOT};
use kvraft_kv::version::LATEST_VERSION;
use kvraft_kv::{Command, Operation, StateMachine};

const TTL: u64 = 300;

fn change(machine: &mut StateMachine, operation: &AuthOperation) {
    let entry = Caller::System.wrap_operation(operation);
    assert_eq!(
        machine.apply_entry(machine.applied_index().next(), &entry),
        EntryResult::AuthChanged
    );
}

fn machine_with_root() -> StateMachine {
    let mut machine = StateMachine::new();
    for to in 2..=LATEST_VERSION {
        let command = Command { session: None, operation: Operation::RaiseVersion { to } };
        machine.apply(machine.applied_index().next(), &command.encode());
    }
    change(&mut machine, &AuthOperation::AddUser { name: ROOT.into(), password: None });
    change(&mut machine, &AuthOperation::GrantRole { user: ROOT.into(), role: ROOT.into() });
    change(&mut machine, &AuthOperation::Enable);
    machine
}

#[test]
fn a_simple_token_lasts_while_it_is_used_and_needs_few_entries() {
    let (tokens, mut machine) = (Tokens::new(ClusterId(1), TTL, None), machine_with_root());
    let (token, login) = tokens.issue(ROOT.into(), machine.auth().revision(), 0).unwrap();
    let token = token.as_bytes();
    assert_eq!(tokens.look_up(token, machine.auth(), 0), Lookup::Unknown);
    change(&mut machine, &login.unwrap());
    let mut extensions = 0;
    for now in (0..3000).chain((3000..30_000).step_by(TTL as usize)) {
        if tokens.cached(token, now).is_none() {
            let found = tokens.look_up(token, machine.auth(), now);
            let Lookup::Valid(_, extension) = found else { panic!("expired at {now}") };
            extensions += u64::from(extension.is_some() && now < 3000);
            extension.inspect(|it| change(&mut machine, it));
        }
    }
    assert_eq!(extensions, 19);
    let late = 30_000 + TTL;
    assert_eq!(tokens.cached(token, late), None);
    assert_eq!(tokens.look_up(token, machine.auth(), late), Lookup::Unknown);
}

#[test]
fn a_jwt_is_valid_only_unchanged_in_time_and_in_its_cluster() {
    let directory = tempfile::tempdir().unwrap();
    let key_file = |name: &str| {
        let key = Ed25519KeyPair::generate_pkcs8(&SystemRandom::new()).unwrap();
        std::fs::write(directory.path().join(name), key).unwrap();
        directory.path().join(name)
    };
    let (own, foreign) = (key_file("own"), key_file("foreign"));
    let of = |id, key| Tokens::new(ClusterId(id), TTL, Some(JwtKey::read(key).unwrap()));
    let (tokens, machine) = (of(1, &own), machine_with_root());
    let revision = machine.auth().revision();
    let issue = |by: &Tokens, revision| by.issue(ROOT.into(), revision, 0).unwrap().0;
    let look_up = |token: &str, now| tokens.look_up(token.as_bytes(), machine.auth(), now);

    let token = issue(&tokens, revision);
    let root = Arc::new(Caller::Token { user: ROOT.into(), revision });
    assert_eq!(look_up(&token, TTL), Lookup::Valid(root, None));
    assert_eq!(tokens.cached(token.as_bytes(), TTL + 1), None);
    assert_eq!(look_up(&token, TTL + 1), Lookup::Invalid);
    assert_eq!(look_up(&issue(&tokens, revision + 1), 0), Lookup::Unknown, "this node lags");

    let [header, claims, signature] = token.split('.').collect::<Vec<_>>()[..] else { panic!() };
    let unsigned = BASE64.encode(r#"{"alg":"none","typ":"JWT"}"#);
    let longer = BASE64.encode(r#"{"username":"root","revision":3,"exp":9999,"aud":"1"}"#);
    for forged in [
        issue(&of(2, &own), revision),
        issue(&of(1, &foreign), revision),
        format!("{unsigned}.{claims}."),
        format!("{header}.{claims}."),
        format!("{header}.{longer}.{signature}"),
        "..".to_owned(),
    ] {
        assert_eq!(look_up(&forged, 0), Lookup::Invalid, "{forged}");
    }
}
