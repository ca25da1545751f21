//! One lock and one election.

use super::keys::KeySpace;
use super::leases::Leases;
use crate::call::{Call, CallKind};
use kvraft_checker::history::message::Response;
use kvraft_schema::pb::{v3electionpb as election, v3lockpb};
use kvraft_types::Random;

#[derive(Debug, Default)]
pub struct Queues {
    /// Key of the lock's holder.
    holder: Option<String>,
    /// Last leader. It stays here after its resignation, when the store must refuse it.
    leader: Option<election::LeaderKey>,
}

impl Queues {
    pub fn learn(&mut self, prefix: &str, response: &Response) {
        match response {
            Response::Lock { key } if key.starts_with(prefix) => self.holder = Some(key.clone()),
            Response::Elected { name, key, created, lease } if key.starts_with(prefix) => {
                self.leader = Some(election::LeaderKey {
                    name: name.clone().into(),
                    key: key.clone().into(),
                    rev: *created,
                    lease: lease.0.cast_signed(),
                });
            }
            _ => {}
        }
    }

    /// Unlocks the lock, or waits for it. A holder keeps it for a while, so that others wait.
    pub fn lock_call(
        &mut self,
        random: &mut Random,
        keys: &KeySpace,
        leases: &mut Leases,
    ) -> Option<Call> {
        if let Some(key) = self.holder.take_if(|_| random.chance(0.3)) {
            let request = v3lockpb::UnlockRequest { key: key.into() };
            return Some(Call::new("/v3lockpb.Lock/Unlock", CallKind::Unary, request));
        }
        let name = format!("{}lock-{}", keys.prefix, keys.generation).into();
        let request = v3lockpb::LockRequest { name, lease: leases.take_for_queue()? };
        Some(Call::new("/v3lockpb.Lock/Lock", CallKind::Stream, request))
    }

    pub fn election_call(
        &self,
        random: &mut Random,
        keys: &mut KeySpace,
        leases: &mut Leases,
    ) -> Option<Call> {
        let name = format!("{}election-{}", keys.prefix, keys.generation).into();
        let value = keys.value_of_length(0);
        Some(match random.below(13) {
            0..4 => {
                let request =
                    election::CampaignRequest { name, lease: leases.take_for_queue()?, value };
                Call::new("/v3electionpb.Election/Campaign", CallKind::Stream, request)
            }
            4..7 => {
                let request =
                    election::ProclaimRequest { leader: Some(self.leader.clone()?), value };
                Call::new("/v3electionpb.Election/Proclaim", CallKind::Unary, request)
            }
            7..10 => {
                let request = election::ResignRequest { leader: Some(self.leader.clone()?) };
                Call::new("/v3electionpb.Election/Resign", CallKind::Unary, request)
            }
            10 => {
                let request = election::LeaderRequest { name };
                Call::new("/v3electionpb.Election/Observe", CallKind::Stream, request)
            }
            _ => {
                let request = election::LeaderRequest { name };
                Call::new("/v3electionpb.Election/Leader", CallKind::Unary, request)
            }
        })
    }
}
