//! Steps of a request: those of a transaction at any depth, or else the request itself.

use super::message::{Delete, Expected, Id, Put, Range, Request, Response};

impl Request {
    /// True for a transaction that creates one key with a lease, if the key is absent.
    pub(crate) fn is_lock_transaction(&self) -> bool {
        let Request::Txn { compare, success, .. } = self else { return false };
        matches!((&compare[..], &success[..]), ([(key, Expected::Absent)], [Request::Put(put)])
            if put.key == *key && put.lease != Id::NONE)
    }

    pub fn get(key: String) -> Request {
        Request::Range(Range { key, ..Range::default() })
    }

    pub fn put(key: String, value: String) -> Request {
        Request::Put(Put { key, value, ..Put::default() })
    }

    pub fn delete(key: String) -> Request {
        Request::Delete(Delete { key, ..Delete::default() })
    }

    /// Returns the steps of all branches.
    pub fn steps(&self) -> impl Iterator<Item = &Request> {
        leaves(self, |request| match request {
            Request::Txn { success, failure, .. } => Some(success.iter().chain(failure)),
            _ => None,
        })
    }

    /// Returns the steps that have run according to `response`, each with its own response.
    pub(crate) fn executed<'a>(
        &'a self,
        response: &'a Response,
    ) -> impl Iterator<Item = (&'a Request, &'a Response)> {
        leaves((self, response), |step| match step {
            (Request::Txn { success, failure, .. }, Response::Txn { succeeded, responses }) => {
                let branch = if *succeeded { success } else { failure };
                Some(branch.iter().zip(responses.iter().map(|(_, it)| it)))
            }
            _ => None,
        })
    }

    /// Returns the key and the value if this step puts one. A value that is kept is empty.
    pub(crate) fn written(&self) -> Option<(&str, &str)> {
        match self {
            Request::Put(Put { key, value, .. })
            | Request::Campaign { key, value, .. }
            | Request::Proclaim { key, value, .. } => Some((key, value)),
            Request::Lock { key, .. } => Some((key, "")),
            _ => None,
        }
    }

    /// Returns the keys and values that any branch puts.
    pub fn puts(&self) -> impl Iterator<Item = (&str, &str)> {
        self.steps().filter_map(Request::written)
    }

    /// True if the request first puts a key and then waits. It may fail after the put.
    pub fn waits(&self) -> bool {
        matches!(self, Request::Lock { .. } | Request::Campaign { .. })
    }

    /// Returns the lease that the request concerns, or attaches a key to.
    pub fn lease(&self) -> Option<Id> {
        self.steps().find_map(|step| match step {
            Request::Put(Put { lease, .. })
            | Request::Grant { lease, .. }
            | Request::KeepAlive { lease }
            | Request::Revoke { lease }
            | Request::TimeToLive { lease, .. }
            | Request::Lock { lease, .. }
            | Request::Campaign { lease, .. }
            | Request::Proclaim { lease, .. } => Some(*lease).filter(|it| *it != Id::NONE),
            _ => None,
        })
    }
}

impl Response {
    /// True if the response says that its request created a revision.
    pub fn is_change(&self) -> bool {
        match self {
            Response::Txn { responses, .. } => responses.iter().any(|(_, it)| it.is_change()),
            Response::Put { .. } | Response::Elected { .. } => true,
            Response::Delete { deleted, .. } => *deleted > 0,
            _ => false,
        }
    }
}

/// Walks a tree from left to right. Allocates nothing if the root is a leaf, as most requests are.
fn leaves<T: Copy, I: DoubleEndedIterator<Item = T>>(
    root: T,
    children: impl Fn(T) -> Option<I>,
) -> impl Iterator<Item = T> {
    let mut root = Some(root);
    let mut stack = Vec::new();
    std::iter::from_fn(move || {
        loop {
            let node = root.take().or_else(|| stack.pop())?;
            match children(node) {
                Some(children) => stack.extend(children.rev()),
                None => return Some(node),
            }
        }
    })
}
