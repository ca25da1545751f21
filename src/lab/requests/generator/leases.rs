//! Leases. One is renewed many times, and most others expire.

use std::ops::Range;

use super::pick;
use crate::call::{Call, CallKind};
use kvraft_checker::history::message::Response;
use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_types::Random;

/// Number of leases that requests name at one time. Some of them have ended.
const RECENT: usize = 3;

#[derive(Debug)]
pub struct Leases {
    /// The first ID is never granted.
    all: Range<u64>,
    last_requested: u64,
    /// Newest lease whose grant was acknowledged.
    last_granted: i64,
    recent: Vec<i64>,
    renewed: Option<i64>,
    /// Lease that no lock or election has used yet.
    unqueued: Option<i64>,
}

impl Leases {
    pub fn new(all: Range<u64>) -> Leases {
        let last_requested = all.start;
        Leases {
            all,
            last_requested,
            last_granted: 0,
            recent: Vec::new(),
            renewed: None,
            unqueued: None,
        }
    }

    pub fn learn(&mut self, response: &Response) {
        let Response::Lease { lease, ttl, .. } = response else { return };
        let id = lease.0.cast_signed();
        if *ttl <= 0 {
            self.renewed.take_if(|it| *it == id);
        } else if self.all.contains(&lease.0) && id > self.last_granted {
            self.last_granted = id;
            self.recent.insert(0, id);
            self.recent.truncate(RECENT);
            // A lock with the renewed lease would block all others if its unlock failed.
            match self.renewed {
                None => self.renewed = Some(id),
                Some(_) => self.unqueued = Some(id),
            }
        }
    }

    /// Returns 0 for no lease.
    pub fn for_put(&self, random: &mut Random) -> i64 {
        match random.below(40) {
            0 if !self.all.is_empty() => self.all.start.cast_signed(),
            1..4 => self.renewed.unwrap_or_default(),
            4..12 => self.any(random).unwrap_or_default(),
            _ => 0,
        }
    }

    pub fn take_for_queue(&mut self) -> Option<i64> {
        self.unqueued.take()
    }

    pub fn any(&self, random: &mut Random) -> Option<i64> {
        (!self.recent.is_empty()).then(|| pick(random, &self.recent))
    }

    pub fn grant(&mut self, random: &mut Random) -> Option<Call> {
        self.last_requested = Some(self.last_requested + 1).filter(|it| self.all.contains(it))?;
        let id = self.last_requested.cast_signed();
        let request = pb::LeaseGrantRequest { id, ttl: pick(random, &[1, 2, 3]) };
        Some(Call::new("/etcdserverpb.Lease/LeaseGrant", CallKind::Unary, request))
    }

    pub fn call(&mut self, random: &mut Random) -> Option<Call> {
        let Some(id) = self.any(random) else { return self.grant(random) };
        Some(match random.below(18) {
            0..3 => self.grant(random)?,
            3 => {
                let request = pb::LeaseRevokeRequest { id };
                Call::new("/etcdserverpb.Lease/LeaseRevoke", CallKind::Unary, request)
            }
            4..6 => {
                let request = pb::LeaseTimeToLiveRequest { id, keys: random.chance(0.7) };
                Call::new("/etcdserverpb.Lease/LeaseTimeToLive", CallKind::Unary, request)
            }
            6 => {
                let request = pb::LeaseLeasesRequest {};
                Call::new("/etcdserverpb.Lease/LeaseLeases", CallKind::Local, request)
            }
            _ => {
                let id = self.renewed.filter(|_| random.chance(0.8)).unwrap_or(id);
                // The model compares all responses about one lease with each other.
                self.renewed.take_if(|_| random.chance(0.02));
                let request = pb::LeaseKeepAliveRequest { id };
                Call::new("/etcdserverpb.Lease/LeaseKeepAlive", CallKind::Stream, request)
            }
        })
    }
}
