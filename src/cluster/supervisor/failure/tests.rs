use super::*;
use kvraft_control::{ControlError, ControlRefusal, RefusalKind};

fn refused(kind: RefusalKind, why: &str) -> Failure {
    ControlError::Refused(ControlRefusal::new(kind, why.to_owned())).into()
}

#[test]
fn the_kind_of_a_refusal_tells_a_denial_and_its_sentence_does_not() {
    let denied = refused(RefusalKind::PermissionDenied, "other words");
    assert_eq!(denied.auth_error, Some(AuthError::PermissionDenied));
    let unwritable = refused(RefusalKind::Other, "cannot write node.toml: permission denied");
    assert_eq!(unwritable.auth_error, None);
}

#[test]
fn an_unknown_node_is_a_mistake_of_the_user() {
    assert_eq!(refused(RefusalKind::NoSuchNode, "other words").exit, Exit::Usage);
    assert_eq!(refused(RefusalKind::Other, "there is no node 9").exit, Exit::Failed);
}
