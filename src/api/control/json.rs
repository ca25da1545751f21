//! Values that control messages carry as JSON in a text field: faults, health and monitoring.
//!
//! These types grow with every new fault or alert. As JSON they need no counterpart in the schema,
//! and a program that does not know a fault refuses it by its name. Cap'n Proto would skip an
//! unknown field silently, and a node would then enforce only a part of the fault.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::{ControlError, TextField};

/// Returns the text for a field. Only a path that is not UTF-8 has no JSON. It gives an empty
/// text, which every reader refuses.
pub fn encode(value: &(impl Serialize + ?Sized)) -> String {
    serde_json::to_string(value).unwrap_or_default()
}

/// Reads the value of a field.
pub fn decode<T: DeserializeOwned>(text: TextField<'_>) -> serde_json::Result<T> {
    serde_json::from_slice(text.map_err(serde::de::Error::custom)?.as_bytes())
}

/// Reads the value of a response's `field`.
pub(crate) fn read<T: DeserializeOwned>(
    field: &'static str,
    text: TextField<'_>,
) -> Result<T, ControlError> {
    decode(text).map_err(|error| ControlError::Malformed { field, why: error.to_string() })
}

#[cfg(test)]
mod tests {
    use capnp::message::TypedBuilder;

    use super::*;
    use crate::{MonitoringRequest, MonitoringStatus, Throughput, VerdictReport};
    use kvraft_chaos::{ClusterView, Fault, FaultId, FaultSpec, Healed, Injection, Links};
    use kvraft_core_api::FaultModel;
    use kvraft_rpc::Limits;
    use kvraft_schema::control_capnp::supervisor::faults_results;
    use kvraft_types::NodeId;

    #[track_caller]
    fn assert_keeps<T: Serialize + DeserializeOwned>(json: &str) {
        let json: String = json.split_whitespace().collect();
        assert_eq!(encode(&decode::<T>(Ok(json.as_str().into())).unwrap()), json);
    }

    /// The two ends of a connection may be of different versions.
    #[test]
    fn messages_keep_their_json() {
        assert_keeps::<Injection>(
            r#"{"wish":{"kind":"node","nodes":["leader","2"],"fault":"kill"},
                "flap":{"on_millis":1,"off_millis":2},"duration_millis":0,"by":"a","blind":true}"#,
        );
        assert_keeps::<Vec<Healed>>(
            r#"[{"id":3,"what":"rings","lasted_millis":70,
                "at_begin":{"term":4,"leader":2,"commit_index":9,"starts":6},
                "at_end":{"term":5,"leader":null,"commit_index":9,"starts":6}}]"#,
        );
        assert_keeps::<VerdictReport>(
            r#"{"verdict":"violation","seed":18446744073709551615,"operations":9,
                "violations":{"locks":1}}"#,
        );
        assert_keeps::<MonitoringRequest>(
            r#"{"order":"up","prometheus":"/p","grafana":null,"windows":"short"}"#,
        );
        assert_keeps::<MonitoringStatus>(
            r#"{"windows":"usual","side_cars":[],"dashboards":"/d","problems":[],"alerts":[]}"#,
        );
        assert_keeps::<Vec<Throughput>>(
            r#"[{"at_millis":1,"reads":10.5,"writes":0.0,"failed":null,"commit_millis":null}]"#,
        );
    }

    #[test]
    fn a_request_with_an_unknown_field_or_without_a_value_is_refused() {
        let json = r#"{"wish":{"kind":"link","links":"all","policy":{"garble":1}},"by":""}"#;
        let error = decode::<Injection>(Ok(json.into())).unwrap_err().to_string();
        assert!(error.contains("unknown field `garble`"), "{error}");
        assert!(decode::<Injection>(Ok("".into())).is_err());
    }

    #[test]
    fn the_faults_of_the_largest_cluster_fit_in_one_message() {
        // The supervisor allows 31 nodes and 256 faults.
        let view = ClusterView { all: (1..=31).map(NodeId).collect(), ..ClusterView::default() };
        let spec = FaultSpec::Link { links: Links::All, policy: kvraft_chaos::link::Policy::cut() };
        let fault = Injection::new(spec, "").start(FaultId(1), &view, FaultModel::Crash, 0);
        let faults = vec![fault.unwrap(); 256];
        let mut message = TypedBuilder::<faults_results::Owned>::new_default();
        message.init_root().set_faults(encode(&faults));
        let bytes = message.borrow_inner().size_in_words() * 8;
        assert!(bytes < Limits::default().max_message_bytes, "{bytes} bytes");
        let text = message.get_root_as_reader().unwrap().get_faults();
        assert_eq!(decode::<Vec<Fault>>(text).unwrap(), faults);
    }
}
