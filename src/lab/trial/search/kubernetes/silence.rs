//! Watches whose connection has become half-open.
//!
//! Only a timer can notice that, and a correct client's timer may be slower than the test:
//! client-go needs 45 s. A test that fails meanwhile therefore proves nothing. So the run goes on
//! after it, until the service watches again or has had enough time to do so.

use std::cell::RefCell;
use std::path::Path;
use std::time::Duration;

use tokio::time::sleep;

use super::request::{begins_watch, is_beside};
use crate::search::failed_calls::EXIT_TIME;
use crate::search::record::{RunRecord, parse_calls};
use kvraft_chaos::client::{ClientFault, ClientFaultKind, Method};
use kvraft_control::call_record::CallRecord;
use kvraft_control::{SupervisorClient, named_clients};
use kvraft_text::unix_millis;

/// Time in which a client must notice. It outlasts the common read timeout of a minute.
const NOTICE_TIMEOUT: Duration = Duration::from_secs(65);

/// Time in which it must notice that the server has not ended a watch when it was asked to.
const OVERDUE: Duration = Duration::from_secs(15);

const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub struct Silence<'r> {
    /// First event that has not arrived.
    pub event: &'r CallRecord,
    /// Time at which the client has watched again, or exited.
    pub noticed_micros: Option<u64>,
    /// Time by which it should have.
    pub deadline_micros: u64,
    /// Time at which the fault has ended.
    pub healed_micros: u64,
}

/// Returns the first silence of each fault that has made a connection half-open.
pub fn silences(run: &RunRecord) -> Vec<Silence<'_>> {
    let of_fault = run.faults.iter().filter(|fault| fault.is_half_open()).filter_map(|fault| {
        silence(run, &run.calls, &fault.of_client.as_ref()?.client, fault.span?)
    });
    of_fault.collect()
}

/// Returns the time at which a service has noticed a silence, if the test had not waited for that.
pub fn noticed_after_the_test(run: &RunRecord) -> Option<u64> {
    let of_services =
        silences(run).into_iter().filter(|silence| run.services.contains(&silence.event.client));
    let mut times = of_services.filter_map(|silence| silence.noticed_micros);
    times.find(|micros| run.offset(*micros) + EXIT_TIME > run.lasted)
}

/// Waits until each service has noticed its silent watch, or should have.
pub async fn observe(supervisor: &SupervisorClient, calls_file: &Path, run: &RefCell<RunRecord>) {
    loop {
        // This also makes the relay write its recording.
        let Ok(status) = named_clients::status(supervisor).await else { return };
        let mut faults = status.client_faults;
        faults.retain(|fault| {
            fault.spec.kind == ClientFaultKind::HalfOpen
                && fault.ended_millis.is_none()
                && run.borrow().services.contains(&fault.spec.client)
        });
        if faults.is_empty() {
            return;
        }
        let calls = Vec::from_iter(parse_calls(&std::fs::read(calls_file).unwrap_or_default()));
        // The end of a fault is known only to the millisecond.
        let now = unix_millis() * 1000;
        let is_open = |fault: &ClientFault| {
            let span = (fault.since_millis * 1000, u64::MAX);
            silence(&run.borrow(), &calls, &fault.spec.client, span)
                .is_some_and(|it| it.noticed_micros.is_none() && now < it.deadline_micros)
        };
        if !faults.iter().any(is_open) {
            return;
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn silence<'c>(
    run: &RunRecord,
    calls: &'c [CallRecord],
    client: &str,
    (began, healed_micros): (u64, u64),
) -> Option<Silence<'c>> {
    let event = calls.iter().find(|call| {
        let is_lost_event = call.method == Method::WatchEvents && call.is_lost;
        is_lost_event
            && call.is_to_api_server()
            && call.client == client
            && call.ended_micros >= began
    })?;
    let watches = || calls.iter().filter(|call| begins_watch(call) && is_beside(call, event));
    let exits = run.service_exits.iter().filter(|exit| exit.service == client);
    let reactions = watches().map(|watch| watch.began_micros).chain(exits.map(|exit| exit.micros));
    let noticed_micros =
        reactions.filter(|it| (event.ended_micros..healed_micros).contains(it)).min();

    let watch = watches().rfind(|watch| watch.began_micros <= event.began_micros)?;
    let timeout = match watch.ttl.unsigned_abs() {
        0 => NOTICE_TIMEOUT,
        seconds => Duration::from_secs(seconds).saturating_add(OVERDUE).min(NOTICE_TIMEOUT),
    };
    let deadline_micros = event.ended_micros + timeout.as_micros() as u64;
    Some(Silence { event, noticed_micros, deadline_micros, healed_micros })
}
