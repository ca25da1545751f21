//! Values that control messages carry twice: in a typed field and as JSON.
//!
//! Nodes outlive their supervisor, and the supervisor outlives `kvctl`, so either end of a
//! connection may be a version that knows only the JSON field. Writers therefore fill both fields,
//! and readers prefer the typed one. Each such pair has a module here, with `write` and `read`.

mod fault_spec;
mod faults;
mod reports;
pub mod working;

use serde::de::DeserializeOwned;

use super::error::{ControlError, TextField};
pub use super::wire::InvalidPayload;
use super::wire::{Decoded, Wire, read_list, write_list};
use super::{MonitoringRequest, MonitoringStatus, Throughput, VerdictReport};
use kvraft_chaos::released::{Fault, Injection};
use kvraft_chaos::{FaultTable, Healed};
use kvraft_schema::control_capnp::{event, node, supervisor};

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
        // version's fault. Its JSON is well-formed, but does not fit the types that deny such
        // fields.
        (Some(Ok(_)), Err(error)) if error.is_data() => Err(error.into()),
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
        $($message:ident)::+, field $field:ident $(, check $check:path)?
    ) => { pastey::paste! {
        pub mod $name {
            use super::*;

            /// Fills the typed field and the JSON field.
            pub fn write(value: &$borrowed, mut to: $($message)::+::Builder<'_>) {
                // Only a path that is not UTF-8 fails, and readers refuse it in either field.
                to.[<set_ $field>](serde_json::to_string(value).unwrap_or_default());
                $write(value, to.[<init_typed_ $field>]($(value.$len() as u32)?));
            }

            /// Reads the typed field, or the JSON field if the typed one is absent.
            pub fn read(from: $($message)::+::Reader<'_>) -> Result<$owned, InvalidPayload> {
                let is_typed = from.[<has_typed_ $field>]();
                let typed = is_typed.then(|| $read(from.[<get_typed_ $field>]()?));
                typed_or_json::<$owned>(typed, from.[<get_ $field>]())
                    $(.and_then($check))?
                    .map_err(|why| InvalidPayload {
                        field: stringify!($name),
                        why: why.to_string(),
                    })
            }
        }
    }};
}

payload!(fault_table: FaultTable in node::set_faults_params, field table, check faults::validate);
payload!(injection: Injection in supervisor::inject_params, field injection);
payload!(injected_fault: Fault in supervisor::inject_results, field fault);
payload!(healed: [Healed] in supervisor::heal_results, field healed);
payload!(active_faults: [Fault] in supervisor::faults_results, field faults);
payload!(event_fault: Fault in event, field fault);
payload!(verdict: VerdictReport in supervisor::judged_params, field verdict);
payload!(monitoring_request: MonitoringRequest in supervisor::ops_params, field order);
payload!(monitoring_status: MonitoringStatus in supervisor::ops_results, field status);
payload!(throughput: [Throughput] in supervisor::throughput_results, field moments);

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
