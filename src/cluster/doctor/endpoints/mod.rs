//! Checks of a running cluster, through etcd's API and its members' metrics. kvraft serves both.
//!
//! Nothing is written, not even to the log: the alarms come from each member's status, because
//! etcd's own call for them is a proposal. A check that lacks its facts says why, and warns.

mod certificates;
mod examination;
mod replicas;
mod space;
mod syncs;
mod versions;

use self::examination::Examination;
use super::finding::DoctorCheck;
use kvraft_etcd_client::Client;
use kvraft_etcd_client::health::judge;
use kvraft_etcd_client::survey::Survey;
use kvraft_health::{HealthReport, ProblemKind};
use kvraft_net::tls::Credentials;

/// Access to etcd's API of a cluster.
#[derive(Clone, Copy)]
pub struct Endpoints<'a> {
    pub client: &'a Client,
    /// Credentials for connections to the single members.
    pub tls: Option<&'a Credentials>,
}

/// Examines an etcd, including its versions and their known bugs.
pub async fn check_etcd(etcd: Endpoints<'_>, flag: &str) -> Vec<DoctorCheck> {
    let examination = Examination::of(etcd).await;
    let mut health = None;
    let mut checks = match &examination.survey {
        Ok(survey) => {
            let health = health.insert(judge(survey).await);
            vec![check_members(flag, health), check_etcd_voters(survey)]
        }
        Err(obstacle) if obstacle.is_outage => vec![
            DoctorCheck::fail("cluster", &obstacle.why, &obstacle.advice),
            obstacle.skip("voters"),
        ],
        Err(obstacle) => vec![obstacle.skip("cluster"), obstacle.skip("voters")],
    };
    checks.extend(check_examined(&examination, health.as_ref()).await);
    checks.extend(versions::check(&examination));
    checks
}

/// Returns the checks that kvraft and etcd share.
pub async fn check_store(cluster: Endpoints<'_>) -> Vec<DoctorCheck> {
    check_examined(&Examination::of(cluster).await, None).await
}

async fn check_examined(
    examination: &Examination<'_>,
    health: Option<&HealthReport>,
) -> Vec<DoctorCheck> {
    let mut checks = space::check(examination);
    let (replicas, syncs, certificates) = tokio::join!(
        replicas::check(examination, health),
        syncs::check(examination),
        certificates::check(examination),
    );
    checks.extend(replicas);
    checks.push(syncs);
    checks.extend(certificates);
    checks
}

/// Reports the problems of health that have no check of their own.
fn check_members(flag: &str, health: &HealthReport) -> DoctorCheck {
    use ProblemKind::{AlarmCorrupt, AlarmNospace, StatesDiffer};
    const NAME: &str = "cluster";
    let problems = health.problems.iter();
    let problems =
        problems.filter(|it| !matches!(it.kind, AlarmCorrupt | AlarmNospace | StatesDiffer));
    let problems: Vec<_> = problems.map(|it| it.detail.as_str()).collect();
    if problems.is_empty() {
        return DoctorCheck::ok(NAME, "every known member follows the leader");
    }
    let restore = format!(
        "start the members that are down, and check their links (kvctl{flag} cluster status)"
    );
    match health.has_quorum() {
        true => DoctorCheck::warn(NAME, problems.join("; "), restore),
        false => DoctorCheck::fail(
            NAME,
            problems.join("; "),
            format!("{restore}; if a majority is lost for good: ops/runbooks/etcd-disasters.md"),
        ),
    }
}

fn check_etcd_voters(survey: &Survey) -> DoctorCheck {
    if survey.is_proxied {
        let finding = format!(
            "not checked: a gRPC proxy hides the list of members; the other checks cover the {} \
             that answered through it, but quota and syncs only the one whose metrics it shows",
            survey.members.len()
        );
        return DoctorCheck::warn("voters", finding, "name the members themselves in --endpoints");
    }
    check_voters(survey.members.iter().filter(|member| !member.listed.is_learner).count())
}

pub fn check_voters(voters: usize) -> DoctorCheck {
    const NAME: &str = "voters";
    let finding = format!("{voters}, of which {} may fail", voters.saturating_sub(1) / 2);
    match voters >= 3 && !voters.is_multiple_of(2) {
        true => DoctorCheck::ok(NAME, finding),
        false => DoctorCheck::warn(NAME, finding, "run an odd number of hosts, at least three"),
    }
}
