use super::*;
use crate::client::refused_with_kind;

#[test]
fn a_nodes_denial_keeps_its_type_on_the_way_through_a_supervisor() {
    for (_, error) in DENIALS {
        let kind = ControlRefusal::of_exception(format!("cannot log in: {error}")).kind;
        let passed = refused_with_kind(Ok("other words".into()), Ok(kind.name().into()));
        assert_eq!(passed.unwrap_err().auth_error(), Some(error));
    }
    assert_eq!(ControlRefusal::of_exception("too busy".to_owned()).kind, RefusalKind::Other);
}
