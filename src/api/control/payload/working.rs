//! Payloads with faults, in their working types.
//!
//! The schema's types are released, so they cannot express a newer fault. Such a fault travels only
//! in the JSON field. A reader that does not know it refuses it by its name.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{InvalidPayload, active_faults, event_fault, injected_fault, injection, typed_or_json};
use crate::error::TextField;
use kvraft_chaos::{Fault, Injection, released};
use kvraft_schema::control_capnp::{event, supervisor};

fn to_json(value: &(impl Serialize + ?Sized)) -> String {
    serde_json::to_string(value).unwrap_or_default()
}

fn from_json<T: DeserializeOwned>(
    field: &'static str,
    json: TextField<'_>,
) -> Result<T, InvalidPayload> {
    typed_or_json(None, json).map_err(|why| InvalidPayload { field, why: why.to_string() })
}

pub fn write_injection(value: &Injection, mut to: supervisor::inject_params::Builder<'_>) {
    match value.clone().try_into() {
        Ok(released) => injection::write(&released, to),
        Err(_) => to.set_injection(to_json(value)),
    }
}

pub fn read_injection(
    from: supervisor::inject_params::Reader<'_>,
) -> Result<Injection, InvalidPayload> {
    if from.has_typed_injection() {
        return injection::read(from).map(Injection::from);
    }
    from_json("injection", from.get_injection())
}

pub fn write_injected_fault(value: &Fault, mut to: supervisor::inject_results::Builder<'_>) {
    match value.clone().try_into() {
        Ok(released) => injected_fault::write(&released, to),
        Err(_) => to.set_fault(to_json(value)),
    }
}

pub fn read_injected_fault(
    from: supervisor::inject_results::Reader<'_>,
) -> Result<Fault, InvalidPayload> {
    if from.has_typed_fault() {
        return injected_fault::read(from).map(Fault::from);
    }
    from_json("injected_fault", from.get_fault())
}

pub fn write_active_faults(value: &[Fault], mut to: supervisor::faults_results::Builder<'_>) {
    match value.iter().cloned().map(released::Fault::try_from).collect::<Result<Vec<_>, _>>() {
        Ok(released) => active_faults::write(&released, to),
        Err(_) => to.set_faults(to_json(value)),
    }
}

pub fn read_active_faults(
    from: supervisor::faults_results::Reader<'_>,
) -> Result<Vec<Fault>, InvalidPayload> {
    if from.has_typed_faults() {
        return Ok(active_faults::read(from)?.into_iter().map(Fault::from).collect());
    }
    from_json("active_faults", from.get_faults())
}

pub fn write_event_fault(value: &Fault, mut to: event::Builder<'_>) {
    match value.clone().try_into() {
        Ok(released) => event_fault::write(&released, to),
        Err(_) => to.set_fault(to_json(value)),
    }
}

/// Returns `None` if the event is not about a fault.
pub fn read_event_fault(from: event::Reader<'_>) -> Result<Option<Fault>, InvalidPayload> {
    if from.has_typed_fault() {
        return Ok(Some(event_fault::read(from)?.into()));
    }
    from.has_fault().then(|| from_json("event_fault", from.get_fault())).transpose()
}
