//! Values that control messages carry twice: in a typed field and as JSON.
//!
//! Nodes outlive their supervisor, and the supervisor outlives `kvctl`, so either end of a
//! connection may be a version that knows only the JSON field. Writers therefore fill both fields,
//! and readers prefer the typed one. Each such pair has a module here, with `write` and `read`.

mod fault_spec;
mod faults;
mod reports;
mod wire;
pub mod working;

use serde::de::DeserializeOwned;

use super::error::{ControlError, TextField};
use super::{MonitoringRequest, MonitoringStatus, Throughput, VerdictReport};
use kvraft_chaos::released::{Fault, Injection};
use kvraft_chaos::{FaultTable, Healed};
use kvraft_schema::control_capnp::{event, node, supervisor};
use wire::{Decoded, Wire, read_list, write_list};

/// Error for an invalid value. It displays only the reason, which servers quote in their refusal.
#[derive(Debug, thiserror::Error)]
#[error("{why}")]
pub struct InvalidPayload {
    field: &'static str,
    why: String,
}

impl From<InvalidPayload> for ControlError {
    fn from(InvalidPayload { field, why }: InvalidPayload) -> ControlError {
        ControlError::Malformed { field, why }
    }
}

/// Returns the value of the typed field, or parses the JSON if that field is absent.
fn typed_or_json<T: DeserializeOwned>(
    typed: Option<Decoded<T>>,
    json: TextField<'_>,
) -> Decoded<T> {
    match (typed, serde_json::from_slice(json?.as_bytes())) {
        (None, parsed) => Ok(parsed?),
        // Cap'n Proto skips unknown fields silently, so a node would enforce only part of a newer
        // version's fault. The JSON reveals such fields in the types that deny them.
        (Some(_), Err(error)) if error.to_string().starts_with("unknown field") => {
            Err(error.into())
        }
        (Some(typed), _) => typed,
    }
}

/// Defines the module for one pair of fields. `check` validates the value from either field.
macro_rules! payload {
    ($name:ident: [$item:ty] in $($rest:tt)*) => {
        payload!(@define $name, [$item], Vec<$item>, write_list, read_list, (len), $($rest)*);
    };
    ($name:ident: $value:ident in $($rest:tt)*) => {
        payload!(@define $name, $value, $value, Wire::write, Wire::read, (), $($rest)*);
    };
    (
        @define $name:ident, $borrowed:ty, $owned:ty, $write:path, $read:path, ($($len:ident)?),
        $($message:ident)::+,
        json($get_json:ident, $set_json:ident),
        typed($has:ident, $get:ident, $init:ident)
        $(, check($check:path))?
    ) => {
        pub mod $name {
            use super::*;

            /// Fills the typed field and the JSON field.
            pub fn write(value: &$borrowed, mut to: $($message)::+::Builder<'_>) {
                // Only a path that is not UTF-8 fails, and readers refuse it in either field.
                to.$set_json(serde_json::to_string(value).unwrap_or_default());
                $write(value, to.$init($(value.$len() as u32)?));
            }

            /// Reads the typed field, or the JSON field if the typed one is absent.
            pub fn read(from: $($message)::+::Reader<'_>) -> Result<$owned, InvalidPayload> {
                let typed = from.$has().then(|| $read(from.$get()?));
                typed_or_json::<$owned>(typed, from.$get_json())
                    $(.and_then($check))?
                    .map_err(|why| InvalidPayload {
                        field: stringify!($name),
                        why: why.to_string(),
                    })
            }
        }
    };
}

payload! {
    fault_table: FaultTable in node::set_faults_params,
    json(get_table, set_table),
    typed(has_typed_table, get_typed_table, init_typed_table),
    check(faults::validate_table)
}

payload! {
    injection: Injection in supervisor::inject_params,
    json(get_injection, set_injection),
    typed(has_typed_injection, get_typed_injection, init_typed_injection)
}

payload! {
    injected_fault: Fault in supervisor::inject_results,
    json(get_fault, set_fault),
    typed(has_typed_fault, get_typed_fault, init_typed_fault)
}

payload! {
    healed: [Healed] in supervisor::heal_results,
    json(get_healed, set_healed),
    typed(has_typed_healed, get_typed_healed, init_typed_healed)
}

payload! {
    active_faults: [Fault] in supervisor::faults_results,
    json(get_faults, set_faults),
    typed(has_typed_faults, get_typed_faults, init_typed_faults)
}

payload! {
    event_fault: Fault in event,
    json(get_fault, set_fault),
    typed(has_typed_fault, get_typed_fault, init_typed_fault)
}

payload! {
    verdict: VerdictReport in supervisor::judged_params,
    json(get_verdict, set_verdict),
    typed(has_typed_verdict, get_typed_verdict, init_typed_verdict)
}

payload! {
    monitoring_request: MonitoringRequest in supervisor::ops_params,
    json(get_order, set_order),
    typed(has_typed_order, get_typed_order, init_typed_order)
}

payload! {
    monitoring_status: MonitoringStatus in supervisor::ops_results,
    json(get_status, set_status),
    typed(has_typed_status, get_typed_status, init_typed_status)
}

payload! {
    throughput: [Throughput] in supervisor::throughput_results,
    json(get_moments, set_moments),
    typed(has_typed_moments, get_typed_moments, init_typed_moments)
}

/// Fills both fields from the text of `faults.json`. Text that this version rejects is sent only
/// as JSON, so that the node decides whether to refuse it.
pub(super) fn write_fault_table_text(text: &str, mut to: node::set_faults_params::Builder<'_>) {
    to.set_table(text);
    if let Ok(table) = FaultTable::from_json(text) {
        table.write(to.init_typed_table());
    }
}

#[cfg(test)]
mod samples;
#[cfg(test)]
mod tests;
