//! Typed encoding of verdicts, throughput samples and monitoring messages.

use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use crate::error::TextField;
use crate::wire::{Decoded, Wire, read_list, required, write_list};
use crate::{
    FiringAlert, MonitoringRequest, MonitoringStatus, SidecarStatus, Throughput, VerdictReport,
};
use kvraft_schema::control_capnp as schema;

/// Passes a path's bytes unchanged, so that the reader refuses a path that is not UTF-8. A lossy
/// conversion would name a different file.
fn path_text(path: &Path) -> capnp::text::Reader<'_> {
    path.as_os_str().as_bytes().into()
}

fn optional_text(present: bool, from: TextField<'_>) -> Decoded<Option<String>> {
    present.then(|| Ok(from?.to_string()?)).transpose()
}

fn measurement(value: f64) -> Option<f64> {
    value.is_finite().then_some(value)
}

fn read_violations(from: schema::verdict_report::violations::Reader<'_>) -> Decoded<(String, u64)> {
    let guarantee = required("guarantee", from.has_guarantee(), from.get_guarantee())?;
    Ok((guarantee.to_string()?, from.get_count()))
}

impl Wire for VerdictReport {
    type Schema = schema::verdict_report::Owned;

    fn write(&self, mut to: schema::verdict_report::Builder<'_>) {
        to.set_verdict(&self.verdict);
        to.set_seed(self.seed);
        to.set_operations(self.operations);
        let mut list = to.init_violations(self.violations.len() as u32);
        for (at, (guarantee, count)) in (0..).zip(&self.violations) {
            let mut to = list.reborrow().get(at);
            to.set_guarantee(guarantee);
            to.set_count(*count);
        }
    }

    fn read(from: schema::verdict_report::Reader<'_>) -> Decoded<Self> {
        Ok(VerdictReport {
            verdict: required("verdict", from.has_verdict(), from.get_verdict())?.to_string()?,
            seed: from.get_seed(),
            operations: from.get_operations(),
            violations: from
                .get_violations()?
                .iter()
                .map(read_violations)
                .collect::<Decoded<_>>()?,
        })
    }
}

impl Wire for Throughput {
    type Schema = schema::throughput::Owned;

    fn write(&self, mut to: schema::throughput::Builder<'_>) {
        to.set_at_millis(self.at_millis);
        to.set_reads(self.reads.unwrap_or(f64::NAN));
        to.set_writes(self.writes.unwrap_or(f64::NAN));
        to.set_failed(self.failed.unwrap_or(f64::NAN));
        to.set_commit_millis(self.commit_millis.unwrap_or(f64::NAN));
    }

    fn read(from: schema::throughput::Reader<'_>) -> Decoded<Self> {
        Ok(Throughput {
            at_millis: from.get_at_millis(),
            reads: measurement(from.get_reads()),
            writes: measurement(from.get_writes()),
            failed: measurement(from.get_failed()),
            commit_millis: measurement(from.get_commit_millis()),
        })
    }
}

impl Wire for MonitoringRequest {
    type Schema = schema::monitoring_request::Owned;

    fn write(&self, mut to: schema::monitoring_request::Builder<'_>) {
        match self {
            MonitoringRequest::Up { prometheus, grafana, windows } => {
                let mut to = to.init_up();
                to.set_prometheus(path_text(prometheus));
                if let Some(grafana) = grafana {
                    to.set_grafana(path_text(grafana));
                }
                to.set_windows((*windows).into());
            }
            MonitoringRequest::Look => to.set_status(()),
            MonitoringRequest::Down => to.set_down(()),
        }
    }

    fn read(from: schema::monitoring_request::Reader<'_>) -> Decoded<Self> {
        use schema::monitoring_request::Which;
        Ok(match from.which()? {
            Which::Unset(()) => return Err("the kind of request is missing".into()),
            Which::Up(up) => MonitoringRequest::Up {
                prometheus: required("prometheus", up.has_prometheus(), up.get_prometheus())?
                    .to_str()?
                    .into(),
                grafana: optional_text(up.has_grafana(), up.get_grafana())?.map(PathBuf::from),
                windows: up.get_windows()?.into(),
            },
            Which::Status(()) => MonitoringRequest::Look,
            Which::Down(()) => MonitoringRequest::Down,
        })
    }
}

impl Wire for MonitoringStatus {
    type Schema = schema::monitoring_status::Owned;

    fn write(&self, mut to: schema::monitoring_status::Builder<'_>) {
        to.set_windows(self.windows.into());
        write_list(&self.side_cars, to.reborrow().init_sidecars(self.side_cars.len() as u32));
        to.set_dashboards(path_text(&self.dashboards));
        let mut problems = to.reborrow().init_problems(self.problems.len() as u32);
        for (at, problem) in (0..).zip(&self.problems) {
            problems.set(at, problem);
        }
        write_list(&self.alerts, to.reborrow().init_alerts(self.alerts.len() as u32));
    }

    fn read(from: schema::monitoring_status::Reader<'_>) -> Decoded<Self> {
        Ok(MonitoringStatus {
            windows: from.get_windows()?.into(),
            side_cars: read_list(required("sidecars", from.has_sidecars(), from.get_sidecars())?)?,
            dashboards: required("dashboards", from.has_dashboards(), from.get_dashboards())?
                .to_str()?
                .into(),
            problems: from
                .get_problems()?
                .iter()
                .map(|problem| Ok(problem?.to_string()?))
                .collect::<Decoded<_>>()?,
            alerts: read_list(from.get_alerts()?)?,
        })
    }
}

wire!(SidecarStatus in sidecar_status requires(name, log) {
    plain(restarts),
    choice(state),
    nonzero(pid),
    text(name, address),
    path(log),
    optional_text(problem),
});

wire!(FiringAlert in firing_alert requires(name) {
    text(name),
    optional_text(severity, summary, runbook),
    optional(node, since_millis),
});
