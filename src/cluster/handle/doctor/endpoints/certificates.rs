//! Expiry of the certificates between this command and the members.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;

use super::examination::Examination;
use crate::doctor::EXPIRY_WARN;
use crate::doctor::finding::DoctorCheck;
use kvraft_etcd_client::scrape::certificate;
use kvraft_text::units::short_duration;
use kvraft_text::unix_millis;

const NAME: &str = "certificates";

/// Returns `None` without TLS.
pub async fn check(examination: &Examination<'_>) -> Option<DoctorCheck> {
    let tls = examination.cluster.tls?;
    let mut all = Vec::new();
    all.extend(
        tls.certificate().map(|it| (it.not_after, format!("your certificate `{}`", it.name))),
    );
    // A bundle may keep an old authority beside its successor.
    let authority = tls.authorities().into_iter().max_by_key(|it| it.not_after);
    all.extend(authority.map(|it| (it.not_after, format!("the authority `{}`", it.name))));

    let endpoints: BTreeSet<_> = examination.members.iter().map(|it| &it.endpoint).collect();
    let presented = join_all(endpoints.iter().map(|it| certificate(it, tls))).await;
    let mut unseen = None;
    for (endpoint, presented) in endpoints.into_iter().zip(presented) {
        match presented {
            Ok(it) => all.push((it.not_after, format!("the certificate of {endpoint}"))),
            Err(error) => unseen = Some(format!("not checked: {endpoint}: {error}")),
        }
    }
    all.sort();

    let now = unix_millis() / 1_000;
    let left = |not_after: u64| Duration::from_secs(not_after.saturating_sub(now));
    let describe = |(not_after, what): &(u64, String)| {
        format!("{what} expires in {}", short_duration(left(*not_after)))
    };
    let expiring: Vec<_> = all.iter().filter(|it| left(it.0) < EXPIRY_WARN).map(describe).collect();
    if !expiring.is_empty() {
        let advice = "issue new certificates and replace their files; etcd and kvraft read a \
                      member's own certificate again without a restart";
        return Some(DoctorCheck::warn(NAME, expiring.join("; "), advice));
    }
    Some(match unseen {
        Some(finding) => DoctorCheck::warn(NAME, finding, "check that member's certificate"),
        None => DoctorCheck::ok(NAME, format!("first, {}", describe(all.first()?))),
    })
}
