//! Connections from commands to servers of etcd's API, and explanations of their failures.

use std::time::Duration;

use crate::Global;
use crate::common::units;
use crate::failure::Failure;
use crate::failure::request::add_diagnosis;
use kvraft_etcd_client::{Client, Code, Error, Reason, WatchError};
use kvraft_handle::error::SupervisorView;
use kvraft_handle::{Connection, HandleError, Route};

/// Options for reaching etcd's API.
#[derive(Clone, Debug, clap::Args)]
pub struct EtcdConnectOptions {
    /// Time limit for each call. A write that times out reports whether its outcome is unknown.
    #[arg(
        long,
        default_value = "5s",
        value_name = "TIME",
        value_parser = units::parse_positive_duration
    )]
    pub timeout: Duration,
}

/// Client with the context needed to explain its failures.
pub struct EtcdConnection<'a> {
    pub client: Client,
    route: Route<'a>,
}

/// Creates the client for the cluster without connecting.
pub fn client<'a>(
    global: &'a Global,
    reach: &EtcdConnectOptions,
) -> Result<EtcdConnection<'a>, Failure> {
    let Connection { client, route } = global.cluster().api_client(reach.timeout)?;
    Ok(EtcdConnection { client, route })
}

/// Creates the client for a command that a remedy names. It also accepts kvraft's own sockets.
pub async fn maintenance_client<'a>(
    global: &'a Global,
    reach: &EtcdConnectOptions,
) -> Result<EtcdConnection<'a>, Failure> {
    let Connection { client, route } = global.cluster().maintenance_client(reach.timeout).await?;
    Ok(EtcdConnection { client, route })
}

impl EtcdConnection<'_> {
    /// Waits for a call, and [explains](EtcdConnection::explain) its error.
    pub async fn run<T>(&self, call: impl Future<Output = Result<T, Error>>) -> Result<T, Failure> {
        match call.await {
            Ok(answer) => Ok(answer),
            Err(error) => Err(self.explain(error).await),
        }
    }

    /// Converts a client error into a failure with the cluster's diagnosis.
    pub async fn explain(&self, error: Error) -> Failure {
        let failure = Failure::from(error.clone());
        if Reason::NotCapable.caused(&error) {
            return failure.next(
                "this needs a newer version of the state machine: upgrade every node, and run \
                 none with --max-version",
            );
        }
        if error.code == Code::Unimplemented {
            return failure.next("the server does not support this call: check its version");
        }
        let cluster = self.route.selection();
        match self.route.supervisor_view().await {
            SupervisorView::Silent if error.is_unreachable() => {
                HandleError::NotRunning(cluster.clone()).into()
            }
            SupervisorView::Silent | SupervisorView::Elsewhere => failure,
            SupervisorView::Report(report, remedy) => add_diagnosis(failure, &report, remedy),
        }
    }

    pub async fn explain_watch(&self, error: WatchError) -> Failure {
        let failure = Failure::failed(error.to_string());
        match error {
            WatchError::Failed(error) => self.explain(error).await,
            WatchError::Compacted { compacted, .. } => failure
                .next("read the current state with `get`")
                .next(format!("or watch the remaining history: retry with --rev {compacted}")),
            WatchError::Canceled { .. } => failure,
        }
    }
}

/// Parses the duration of a lease: a time in whole seconds, or a number of seconds.
pub fn parse_ttl(text: &str) -> Result<Duration, String> {
    if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
        return match text.parse() {
            Ok(0) => Err("must be greater than zero".to_owned()),
            Ok(seconds) => Ok(Duration::from_secs(seconds)),
            Err(error) => Err(error.to_string()),
        };
    }
    let time = units::parse_positive_duration(text)?;
    match time.subsec_nanos() {
        0 => Ok(time),
        _ => Err("a lease TTL must be in whole seconds".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ttl_is_whole_seconds_with_or_without_a_unit() {
        for (text, seconds) in [("60", 60), ("60s", 60), ("2m", 120), ("9000000001", 9_000_000_001)]
        {
            assert_eq!(parse_ttl(text), Ok(Duration::from_secs(seconds)));
        }
        for wrong in ["", "0", "0s", "1500ms", "-3", "soon", "99999999999999999999"] {
            assert!(parse_ttl(wrong).is_err(), "{wrong}");
        }
    }
}
