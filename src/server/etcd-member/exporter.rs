//! The node's HTTP port. Its metrics are etcd's own, and their equivalents for kvraft's alerts and
//! dashboards.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::rc::Rc;

use anyhow::Result;
use futures::future::LocalBoxFuture;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Request, Response, StatusCode};

use crate::metrics::{CallKind, Metrics, outcome};
use crate::status::Member;
use kvraft_control::own_view::OwnView;
use kvraft_control::{NodeStatus, Role};
use kvraft_core_api::FaultModel;
use kvraft_etcd_client::scrape::Sample;
use kvraft_health::{Alarm, Condition, Failure, Trouble, assumed_match};
use kvraft_host::observe::{ExtraRoutes, HttpLimits, HttpServer, ProbeSource, Registry, RouteBody};

pub fn start(address: SocketAddr, member: Rc<Member>) -> Result<HttpServer> {
    let (it, registry) = (Rc::new(Exporter(member)), Rc::new(Registry::new("kvnode")?));
    Ok(HttpServer::start(address, HttpLimits::default(), registry, it.clone(), Some(it))?)
}

struct Exporter(Rc<Member>);

/// A probe cannot wait for etcd, so the routes below replace the pages that would use it.
impl ProbeSource for Exporter {
    fn refresh(&self) {}

    fn ready(&self) -> Result<(), String> {
        Err("etcd was not asked".to_owned())
    }
}

impl ExtraRoutes for Exporter {
    fn has(&self, path: &str) -> bool {
        matches!(path, "/metrics" | "/health" | "/ready")
    }

    fn answer(&self, request: Request<Incoming>) -> LocalBoxFuture<'static, Response<RouteBody>> {
        let member = self.0.clone();
        Box::pin(async move {
            let (status, text) = match page(&member, request.uri().path()).await {
                Ok(text) => (StatusCode::OK, text),
                Err(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")),
            };
            let mut response = Response::new(Full::from(text).map_err(Into::into).boxed_unsync());
            *response.status_mut() = status;
            let format = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
            response.headers_mut().insert(CONTENT_TYPE, format);
            response
        })
    }
}

async fn page(member: &Member, path: &str) -> Result<String> {
    let seen = member.observe().await?;
    let mut status = member.report(&seen);
    let condition = status.condition.take().unwrap_or_default();
    let isolation = condition.failure.clone().filter(Failure::is_isolation);
    let not_ready = condition.not_ready.clone().or(isolation.map(|failure| failure.to_string()));
    Ok(match (path, not_ready) {
        ("/health", _) => "live\n".to_owned(),
        ("/ready", None) => "ready\n".to_owned(),
        ("/ready", Some(why)) => anyhow::bail!("not ready: {why}"),
        _ => {
            let mut lines = equivalents(&status, &condition.alarms, &seen.metrics);
            lines.extend(health(&status, &condition));
            format!("{}{}\n", seen.metrics.text, lines.join("\n"))
        }
    })
}

/// Returns the member's view of the health.
fn health(status: &NodeStatus, condition: &Condition) -> Vec<String> {
    let view = OwnView::of(FaultModel::Crash, status, condition);
    let mut lines = vec![
        format!("kvraft_member_info{{member=\"{}\"}} 1", status.node),
        format!("kvraft_writes_blocked {}", u8::from(view.are_writes_blocked)),
        format!("kvraft_serving {}", u8::from(view.is_serving)),
        format!("kvraft_working {}", u8::from(view.is_working)),
    ];
    for (member, trouble) in view.troubles {
        let health = Trouble::label(trouble);
        lines.push(format!(
            "kvraft_member_health_info{{health=\"{health}\",member=\"{member}\"}} 1"
        ));
        let value = u8::from(trouble.is_some());
        lines.push(format!("kvraft_member_impaired{{member=\"{member}\"}} {value}"));
    }
    lines
}

fn equivalents(status: &NodeStatus, alarms: &BTreeSet<Alarm>, metrics: &Metrics) -> Vec<String> {
    let mut lines = vec![
        format!("kvraft_build_info{{program=\"etcd\",version=\"{}\"}} 1", metrics.version),
        format!("kvraft_term {}", status.term.0),
        format!("kvraft_leader {}", status.leader.unwrap_or_default().0),
        format!("kvraft_ready {}", u8::from(status.ready)),
        format!("kvraft_voters {}", status.voters.len()),
        "kvraft_byzantine 0".to_owned(),
        format!("kvraft_commit_index {}", status.commit_index.0),
        format!("kvraft_applied_index {}", status.applied_index.0),
        format!("kvraft_revision {}", status.revision.0),
        format!("kvraft_keys {}", status.keys),
        format!("kvraft_snapshots_installed_total {}", status.snapshots_installed),
    ];
    for role in Role::ALL {
        lines.push(format!("kvraft_role{{role=\"{role}\"}} {}", u8::from(*role == status.role)));
    }
    for alarm in Alarm::ALL {
        let (name, is_raised) = (alarm.as_str(), u8::from(alarms.contains(&alarm)));
        lines.push(format!("kvraft_alarm_raised{{alarm=\"{name}\"}} {is_raised}"));
    }
    for peer in &status.peers {
        let matched = assumed_match(peer.match_index, peer.next_index, &peer.state);
        let lag = matched.distance_to(status.last_index);
        lines.push(format!("kvraft_peer_lag_entries{{peer=\"{}\"}} {lag}", peer.node));
    }
    for line in metrics.text.lines() {
        if let Some(rest) = line.strip_prefix("etcd_disk_wal_fsync_") {
            lines.push(format!("kvraft_log_fsync_{rest}"));
        } else if let Some(rest) = line.strip_prefix("grpc_server_handling_")
            && let Some(sample) = Sample::parse(line)
            && CallKind::of(&sample) == Some(CallKind::Write)
        {
            lines.push(format!("kvraft_commit_duration_{rest}"));
        } else if let Some(rest) = line.strip_prefix("grpc_server_handled_total{")
            && let Some(sample) = Sample::parse(line)
            && let Some(kind) = CallKind::of(&sample)
        {
            let outcome = outcome(&sample);
            let labels = format!("kind=\"{kind}\",outcome=\"{outcome}\"");
            lines.push(format!("kvraft_client_requests_total{{{labels},{rest}"));
        }
    }
    lines
}
