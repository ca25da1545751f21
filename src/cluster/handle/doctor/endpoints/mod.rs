//! Checks of a running cluster, through etcd's API and its members' metrics. kvraft serves both.
//!
//! Nothing is written, not even to the log: the alarms come from each member's status, because
//! etcd's own call for them is a proposal. A check that lacks its facts says why, and warns.

mod alarms;
mod certificates;
mod examination;
mod hashes;
mod lag;
mod quorum;
mod space;
mod syncs;
mod versions;

use self::examination::Examination;
use super::cluster;
use super::finding::{CheckStatus, DoctorCheck};
use kvraft_core_api::FaultModel;
use kvraft_etcd_client::Client;
use kvraft_etcd_client::health::judge;
use kvraft_etcd_client::survey::Survey;
use kvraft_health::HealthReport;
use kvraft_net::tls::Credentials;
use kvraft_supervisor::diagnosis::{Access, Diagnosis};
use kvraft_text::advice::Kvctl;

/// Access to etcd's API of a cluster.
#[derive(Clone, Copy)]
pub struct Endpoints<'a> {
    pub client: &'a Client,
    /// Credentials for connections to the single members.
    pub tls: Option<&'a Credentials>,
    pub kvctl: &'a Kvctl,
    /// True for etcd, and false for kvraft.
    pub is_etcd: bool,
}

/// Examines an etcd, including its versions and their known bugs.
pub async fn check_etcd(etcd: Endpoints<'_>) -> Vec<DoctorCheck> {
    let examination = Examination::of(etcd, &[]).await;
    let mut health = None;
    let mut checks = match &examination.survey {
        Ok(survey) => {
            let health = health.insert(judge(survey, etcd.tls).await);
            let members = cluster::check(
                &Diagnosis::of_health(health).without_room(),
                etcd.kvctl,
                examination.store(),
                Access::Endpoints,
            );
            vec![cluster::beside_store_checks(members, health), check_etcd_voters(survey)]
        }
        Err(obstacle) => vec![quorum::check(&examination, obstacle).await, obstacle.skip("voters")],
    };
    checks.extend(check_examined(&examination, health.as_ref()).await);
    checks.extend(versions::check(&examination));
    checks
}

/// Returns the checks that kvraft and etcd share.
pub async fn check_store(cluster: Endpoints<'_>, health: &HealthReport) -> Vec<DoctorCheck> {
    check_examined(&Examination::of(cluster, &health.members).await, Some(health)).await
}

/// Returns the checks of a local cluster's store that the checks of its machine do not cover.
pub async fn check_local_store(cluster: Endpoints<'_>, health: &HealthReport) -> Vec<DoctorCheck> {
    let examination = &Examination::of(cluster, &health.members).await;
    let (lag, comparison, syncs) = tokio::join!(
        lag::check(examination),
        hashes::compare(examination, None),
        syncs::check(examination),
    );
    vec![lag, hashes::check(examination, &comparison), syncs]
}

async fn check_examined(
    examination: &Examination<'_>,
    health: Option<&HealthReport>,
) -> Vec<DoctorCheck> {
    let (lag, comparison, syncs, certificates) = tokio::join!(
        lag::check(examination),
        hashes::compare(examination, health),
        syncs::check(examination),
        certificates::check(examination),
    );
    let alarms = alarms::check(examination, health, &comparison);
    let has_alarm = alarms.verdict == CheckStatus::Fail;
    let mut checks = vec![alarms];
    checks.extend(space::check(examination, has_alarm));
    checks.extend([lag, hashes::check(examination, &comparison), syncs]);
    checks.extend(certificates);
    checks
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
    check_voters(survey.configuration().voters.len())
}

pub fn check_voters(voters: usize) -> DoctorCheck {
    const NAME: &str = "voters";
    let finding = format!("{voters}, of which {} may fail", FaultModel::Crash.tolerated(voters));
    match voters >= 3 && !voters.is_multiple_of(2) {
        true => DoctorCheck::ok(NAME, finding),
        false => DoctorCheck::warn(NAME, finding, "run an odd number of hosts, at least three"),
    }
}
