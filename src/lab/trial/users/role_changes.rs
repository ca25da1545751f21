//! The administrator that keeps changing the rights of one user.
//!
//! A change with an unknown outcome may take effect much later, even after the change that should
//! undo it. So each grant has a role of its own, which is deleted in the end. A late change then
//! finds no role.

use std::rc::Rc;
use std::time::Duration;

use tokio::time::sleep;

use super::accounts::is;
use super::{AREAS, Ledger};
use kvraft_checker::access::{Grant, Right};
use kvraft_etcd_client::{Client, Error, Permission, PermissionType, pb};
use kvraft_kv::auth::AuthError;
use kvraft_types::Random;

/// Time between two changes.
const PAUSE: std::ops::Range<Duration> = Duration::from_millis(100)..Duration::from_millis(600);
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// Number of roles that a user has at the same time.
const ROLES: usize = 4;

/// Role that a user has.
struct HeldRole {
    name: String,
    permission: Permission,
    /// Positions of its grants in the ledger.
    grants: std::ops::Range<usize>,
    /// True if no attempt to set it up can still be under way.
    is_settled: bool,
}

/// Grants and revokes roles until it is aborted.
pub async fn run(admin: Client, user: (u8, String), ledger: Rc<Ledger>, mut random: Random) {
    let changer = Changer { admin, user, ledger };
    let mut held = Vec::new();
    for number in 0_u64.. {
        held.push(changer.grant(number, &mut random).await);
        if held.len() >= ROLES {
            sleep(random.duration(PAUSE)).await;
            let role = held.swap_remove(random.below(ROLES as u64) as usize);
            changer.revoke(role, random.below(3)).await;
            sleep(random.duration(PAUSE)).await;
        }
    }
}

struct Changer {
    admin: Client,
    user: (u8, String),
    ledger: Rc<Ledger>,
}

impl Changer {
    async fn grant(&self, number: u64, random: &mut Random) -> HeldRole {
        let (Changer { admin, user: (user, user_name), ledger }, area) =
            (self, random.below(AREAS.into()) as u8);
        let (kind, writes): (_, &[bool]) = match random.below(4) {
            0 => (PermissionType::Read, &[false]),
            1 => (PermissionType::Write, &[true]),
            _ => (PermissionType::Readwrite, &[false, true]),
        };
        let name = format!("{user_name}-{number}");
        let key = ledger.area(area);
        let range_end = ledger.area(area + 1);
        let permission = Permission { perm_type: kind.into(), key, range_end };
        let mut is_settled =
            repeat(Some(AuthError::RoleExists), async || admin.role_add(&name).await).await;
        is_settled &=
            repeat(None, async || admin.role_grant_permission(&name, permission.clone()).await)
                .await;

        let possible = self.mark().await..u64::MAX;
        let first = ledger.grants.borrow().len();
        ledger.grants.borrow_mut().extend(writes.iter().map(|is_write| Grant {
            right: Right { user: *user, area, is_write: *is_write },
            possible: possible.clone(),
            certain: u64::MAX..u64::MAX,
        }));
        is_settled &= repeat(None, async || admin.user_grant_role(user_name, &name).await).await;
        let role = HeldRole { name, permission, grants: first..first + writes.len(), is_settled };
        self.update(&role, |grant| grant.certain.start = ledger.now());
        role
    }

    /// Takes the role's rights away, in one of three ways.
    async fn revoke(&self, role: HeldRole, way: u64) {
        let admin = &self.admin;
        let name = &role.name;
        let delete =
            || repeat(Some(AuthError::RoleNotFound), async || admin.role_delete(name).await);
        self.update(&role, |grant| grant.certain.end = self.ledger.now());
        match way {
            0 if role.is_settled => {
                let revoke = async || admin.user_revoke_role(&self.user.1, name).await;
                repeat(Some(AuthError::RoleNotGranted), revoke).await
            }
            1 if role.is_settled => {
                let Permission { key, range_end, .. } = &role.permission;
                let revoke = async || {
                    admin.role_revoke_permission(name, key.clone(), range_end.clone()).await
                };
                repeat(Some(AuthError::PermissionNotGranted), revoke).await
            }
            _ => delete().await,
        };
        let end = self.mark().await;
        self.update(&role, |grant| grant.possible.end = end);
        // Until here, a revocation that did not work stays visible.
        sleep(PAUSE.start).await;
        delete().await;
    }

    fn update(&self, role: &HeldRole, change: impl FnMut(&mut Grant)) {
        self.ledger.grants.borrow_mut()[role.grants.clone()].iter_mut().for_each(change);
    }

    /// Writes a key outside the areas, and returns its revision.
    async fn mark(&self) -> u64 {
        let key = format!("{}mark", self.ledger.prefix).into();
        let request = pb::PutRequest { key, ..Default::default() };
        loop {
            match self.admin.put(request.clone()).await {
                Ok(pb::PutResponse { header: Some(header), .. }) => return header.revision as u64,
                _ => sleep(RETRY_DELAY).await,
            }
        }
    }
}

/// Repeats a change until it succeeds, or fails with the error that means that it has been made.
/// Returns true if the first attempt did.
async fn repeat(done: Option<AuthError>, change: impl AsyncFn() -> Result<(), Error>) -> bool {
    let mut is_first = true;
    while change().await.is_err_and(|error| !done.is_some_and(|done| is(&error, done))) {
        is_first = false;
        sleep(RETRY_DELAY).await;
    }
    is_first
}
