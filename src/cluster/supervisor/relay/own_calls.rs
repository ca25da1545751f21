//! Calls that the relay makes itself, to compact the store or to end a lease.
//!
//! With users, such a call may need rights that the client lacks, or the client's token may have
//! ended. The relay tries the tokens that it was given, and then logs in as the
//! [operator](kvraft_config::operator) if the cluster has one. A client's own calls never get these
//! rights.

use std::collections::VecDeque;

use http::HeaderValue;
use prost::Message;
use tonic::{Code, Status};

use crate::relay::known_tokens::is_denial;
use crate::relay::upstream::{Target, Upstream};
use crate::relay::wire::Format;
use kvraft_config::ClusterDirectory;
use kvraft_config::operator::{self, OPERATOR};
use kvraft_etcd_client::{AuthError, Reason};
use kvraft_schema::pb::etcdserverpb as pb;

/// Connection to a node, with the credentials that the node has not yet refused.
pub struct OwnCalls {
    node: Upstream,
    /// The first one is in use. Without any, calls have only the client's certificate.
    tokens: VecDeque<HeaderValue>,
    operator_password: Option<String>,
}

impl OwnCalls {
    pub async fn connect(
        cluster: &ClusterDirectory,
        target: &Target,
        tokens: impl IntoIterator<Item = HeaderValue>,
    ) -> Result<OwnCalls, Status> {
        Ok(OwnCalls {
            node: target.connect(Format::Grpc).await?,
            tokens: tokens.into_iter().collect(),
            // The relay may be older than the operator, so it reads the password each time.
            operator_password: operator::password(cluster),
        })
    }

    pub async fn call<R: Message + Default>(
        &mut self,
        path: &'static str,
        request: impl Message + Clone,
    ) -> Result<R, Status> {
        loop {
            let token = self.tokens.front().cloned();
            let denial = match self.node.call(path, token, request.clone()).await {
                Err(status) if is_denial(status.message()) => status,
                answer => return answer,
            };
            self.tokens.pop_front();
            if self.tokens.is_empty() {
                let Some(password) = self.operator_password.take() else { return Err(denial) };
                let token = self.log_in(password).await?;
                self.tokens.extend(token);
            }
        }
    }

    /// Returns the operator's token, or `None` if calls need none any more.
    async fn log_in(&self, password: String) -> Result<Option<HeaderValue>, Status> {
        let request = pb::AuthenticateRequest { name: OPERATOR.to_owned(), password };
        let status = match self.node.call("/etcdserverpb.Auth/Authenticate", None, request).await {
            Ok(pb::AuthenticateResponse { token, .. }) => return Ok(token.parse().ok()),
            Err(status) => status,
        };
        match Reason::of_text(status.message()) {
            Some(Reason::Auth(AuthError::NotEnabled)) => Ok(None),
            Some(Reason::Auth(AuthError::LoginFailed)) => {
                let why = format!("the test has deleted or changed kvctl's user `{OPERATOR}`");
                Err(Status::new(Code::Unauthenticated, why))
            }
            _ => Err(status),
        }
    }
}
