//! Checks of commands and queries against the [limits](crate::limits).

use crate::limits::{
    MAX_LEASE_TTL, MAX_NAME_BYTES, MAX_TRANSACTION_DEPTH, MAX_URL_BYTES, MAX_URLS, RequestLimits,
    ValidationError,
};
use crate::{
    Announcement, Command, LeaseCheckpoint, Operation, PutRequest, Query, RequestOp, SessionStamp,
    Transaction, duplicates,
};
use kvraft_types::{LeaseId, NodeId};

impl Command {
    /// Checks that any cluster accepts the command. Call it before [`Command::encode`].
    pub fn validate(&self) -> Result<(), ValidationError> {
        self.validate_for(RequestLimits::FIXED)
    }

    pub fn validate_for(&self, limits: RequestLimits) -> Result<(), ValidationError> {
        if let Some(stamp) = &self.session {
            stamp.validate()?;
        }
        if self.session.is_some() && matches!(self.operation, Operation::RaiseVersion { .. }) {
            return Err(ValidationError::RaiseInSession);
        }
        self.operation.validate(limits)?;
        let encoded_bytes = self.encoded_bytes();
        if encoded_bytes > limits.payload_bytes {
            check_size(self.operation.payload_bytes(), limits.payload_bytes)?;
        }
        check_size(encoded_bytes, limits.encoded_bytes)
    }
}

impl SessionStamp {
    fn validate(&self) -> Result<(), ValidationError> {
        if self.id.0 == 0 {
            return Err(ValidationError::ZeroSession);
        }
        if self.sequence == 0 {
            return Err(ValidationError::ZeroSequence);
        }
        if self.acknowledged >= self.sequence {
            let (sequence, acknowledged) = (self.sequence, self.acknowledged);
            return Err(ValidationError::AcknowledgedAhead { sequence, acknowledged });
        }
        Ok(())
    }
}

impl Operation {
    fn payload_bytes(&self) -> usize {
        match self {
            Operation::Put { key, value } | Operation::CompareAndSwap { key, value, .. } => {
                key.len() + value.len()
            }
            Operation::Delete { key } => key.len(),
            Operation::Transaction(transaction) => transaction.payload_bytes(),
            _ => 0,
        }
    }

    fn validate(&self, limits: RequestLimits) -> Result<(), ValidationError> {
        match self {
            Operation::Put { key, .. }
            | Operation::Delete { key }
            | Operation::CompareAndSwap { key, .. } => non_empty(key),
            Operation::Transaction(transaction) => transaction.validate_for(limits),
            Operation::LeaseGrant { id, ttl } => {
                non_zero(*id)?;
                let possible = (1..=MAX_LEASE_TTL).contains(ttl);
                if possible { Ok(()) } else { Err(ValidationError::LeaseTtl { ttl: *ttl }) }
            }
            Operation::LeaseRevoke { id } => non_zero(*id),
            Operation::LeaseCheckpoint(checkpoints) => checkpoints.iter().try_for_each(|it| {
                let LeaseCheckpoint { id, remaining: ttl } = *it;
                non_zero(id)?;
                if ttl <= MAX_LEASE_TTL { Ok(()) } else { Err(ValidationError::LeaseTtl { ttl }) }
            }),
            Operation::Announce(announcement) => announcement.validate(),
            Operation::Enlist { node } => valid_node_id(*node),
            Operation::RaiseVersion { .. } | Operation::Compact { .. } | Operation::Alarm(_) => {
                Ok(())
            }
        }
    }
}

impl Announcement {
    fn validate(&self) -> Result<(), ValidationError> {
        valid_node_id(self.node)?;
        if self.name.is_empty() || self.name.len() > MAX_NAME_BYTES {
            return Err(ValidationError::MemberName);
        }
        let too_long = self.client_urls.iter().any(|url| url.len() > MAX_URL_BYTES);
        if self.client_urls.len() > MAX_URLS || too_long {
            return Err(ValidationError::ClientUrls);
        }
        Ok(())
    }
}

impl Transaction {
    /// Checks that the transaction is valid, whatever keys exist.
    pub fn validate(&self) -> Result<(), ValidationError> {
        self.validate_for(RequestLimits::FIXED)
    }

    fn payload_bytes(&self) -> usize {
        let of_operation = |operation: &RequestOp| match operation {
            RequestOp::Range(range) => range.start.len(),
            RequestOp::Put(put) => put.key.len() + put.value.len(),
            RequestOp::DeleteRange(delete) => delete.start.len(),
            RequestOp::Transaction(inner) => inner.payload_bytes(),
        };
        self.success.iter().chain(&self.failure).map(of_operation).sum()
    }

    fn validate_for(&self, limits: RequestLimits) -> Result<(), ValidationError> {
        self.validate_within(limits.operations, MAX_TRANSACTION_DEPTH)?;
        // Last, because only a transaction within the limits has a bounded size.
        duplicates::check(self)
    }

    fn validate_within(&self, operations: usize, depth: usize) -> Result<(), ValidationError> {
        let depth = depth.checked_sub(1).ok_or(ValidationError::TooDeep)?;
        let longest = self.compare.len().max(self.success.len()).max(self.failure.len());
        let left = operations.checked_sub(longest).ok_or(ValidationError::TooManyOps)?;
        self.success.iter().chain(&self.failure).try_for_each(|operation| match operation {
            RequestOp::Range(_) | RequestOp::DeleteRange(_) => Ok(()),
            RequestOp::Put(put) => put.validate(),
            RequestOp::Transaction(inner) => inner.validate_within(left, depth),
        })
    }
}

impl PutRequest {
    fn validate(&self) -> Result<(), ValidationError> {
        non_empty(&self.key)?;
        if self.ignore_value && !self.value.is_empty() {
            return Err(ValidationError::ValueProvided);
        }
        if self.ignore_lease && self.lease.0 != 0 {
            return Err(ValidationError::LeaseProvided);
        }
        Ok(())
    }
}

impl Query {
    /// Checks that the query is valid. Call it before [`Query::encode`].
    pub fn validate(&self) -> Result<(), ValidationError> {
        self.validate_for(RequestLimits::FIXED)
    }

    pub fn validate_for(&self, limits: RequestLimits) -> Result<(), ValidationError> {
        match self {
            Query::Get { key } => non_empty(key)?,
            Query::Transaction(transaction) => {
                transaction.validate_for(limits)?;
                if !transaction.only_reads() {
                    return Err(ValidationError::NoQuery);
                }
            }
            Query::Range(_) | Query::Lease { .. } | Query::Leases { .. } | Query::Revision => {}
        }
        // A range of one key contains the key twice.
        check_size(self.encoded_bytes(), 2 * limits.encoded_bytes)
    }
}

fn non_empty(key: &[u8]) -> Result<(), ValidationError> {
    if key.is_empty() { Err(ValidationError::EmptyKey) } else { Ok(()) }
}

fn non_zero(id: LeaseId) -> Result<(), ValidationError> {
    if id.0 == 0 { Err(ValidationError::ZeroLease) } else { Ok(()) }
}

fn valid_node_id(node: NodeId) -> Result<(), ValidationError> {
    if node.0 == 0 { Err(ValidationError::Nobody) } else { Ok(()) }
}

fn check_size(bytes: usize, limit: usize) -> Result<(), ValidationError> {
    if bytes > limit { Err(ValidationError::TooLarge { bytes, limit }) } else { Ok(()) }
}
