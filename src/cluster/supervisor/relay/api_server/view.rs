//! The ways in which faults have made the server differ for one client.

use std::cell::RefCell;

use super::history::History;
use crate::kube_apiserver::Token;
use kvraft_chaos::FaultId;

#[derive(Default)]
pub struct ClientView {
    pub history: History,
    /// The last token that has expired, and the fault that has ended it.
    pub expired_token: RefCell<Option<(Token, FaultId)>>,
}
