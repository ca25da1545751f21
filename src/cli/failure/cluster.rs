//! Exit codes and next steps for the errors of a cluster's handle.

use super::{Cause, Exit, Failure, see_real_etcd};
use kvraft_advice::{Advice, Command, Kvctl};
use kvraft_handle::HandleError;
use kvraft_handle::error::{EngineError, SchemeError};
use kvraft_supervisor::remote::AttachError;

const HOW_TO_GET_ETCD: &str = "install etcd 3.4 or later (apt install etcd-server, or \
                               https://etcd.io/docs/latest/install/), or name one with --binary";

pub fn restart(kvctl: &Kvctl) -> Advice {
    Advice::new("restart it", [kvctl.command("cluster down"), kvctl.command("cluster up")])
}

impl From<HandleError> for Failure {
    fn from(error: HandleError) -> Failure {
        let message = error.to_string();
        match error {
            HandleError::NoCluster { cluster, .. } => Failure::failed(message)
                .suggest("start one", cluster.kvctl.command("cluster up -n 5"))
                .suggest("or list the existing clusters", Command::kvctl("cluster list")),
            HandleError::NotRunning(cluster) => {
                Failure::failed(message).suggest("start it", cluster.kvctl.command("cluster up"))
            }
            HandleError::NodesDown { cluster, .. } => Failure::new(Exit::NoQuorum, message)
                .suggest("check the nodes", cluster.kvctl.command("cluster status")),
            HandleError::NoEtcdApi(cluster) => {
                Failure::failed(message).next(restart(&cluster.kvctl))
            }
            HandleError::NoSuchNode(_)
            | HandleError::NotAmong { .. }
            | HandleError::NotAnEndpoint { .. }
            | HandleError::NativeEndpoint(_)
            | HandleError::InvalidEndpoints(_) => Failure::usage(message),
            HandleError::NeedsKvraft { .. } => Failure::usage(message).next(see_real_etcd()),
            HandleError::TimedOut { .. } => Failure::new(Exit::NoQuorum, message),
            HandleError::Attach(AttachError::Unreachable(_)) => {
                Failure::new(Exit::NoQuorum, message).with_relayed_refusal().next(
                    "a host that waits for the others says why in its log, and at :2381/ready",
                )
            }
            HandleError::Attach(AttachError::MayLie) => {
                Failure::new(Exit::NoQuorum, message).caused_by(Cause::NodesMayLie)
            }
            HandleError::Attach(_) => Failure::failed(message).with_relayed_refusal(),
            HandleError::WriteInto { .. } | HandleError::Thread(_) => Failure::failed(message),
            HandleError::Operator(error) => {
                error.downcast().map_or_else(|_| Failure::failed(message), |failure| *failure)
            }
            HandleError::Engine(error) => error.into(),
            HandleError::Member(error) => error.into(),
            HandleError::Recovery(error) => error.into(),
            HandleError::Restore(error) => error.into(),
            HandleError::Save(error) => error.into(),
            HandleError::Scheme(error) => error.into(),
            HandleError::Survey(error) => error.into(),
            HandleError::Upgrade(error) => error.into(),
            HandleError::Client(error) => error.into(),
            HandleError::Config(error) => error.into(),
            HandleError::Control(error) => error.into(),
            HandleError::Etcd(error) => error.into(),
            HandleError::Host(error) => error.into(),
            HandleError::Launch(error) => error.into(),
            HandleError::Layout(error) => error.into(),
            HandleError::Restart(error) => error.into(),
            HandleError::Unpack(error) => error.into(),
            HandleError::Unsupported(error) => error.into(),
        }
    }
}

impl From<SchemeError> for Failure {
    fn from(error: SchemeError) -> Failure {
        Failure::usage(error.to_string())
    }
}

impl From<EngineError> for Failure {
    fn from(error: EngineError) -> Failure {
        let message = error.to_string();
        match error {
            EngineError::SettingsWithoutEtcd
            | EngineError::GatewayErrorsOfEtcd
            | EngineError::InvalidSettings(_)
            | EngineError::Config(_)
            | EngineError::File(_)
            | EngineError::RefusesFlags { .. } => Failure::usage(message),
            EngineError::OtherEngine(_) | EngineError::OtherGatewayErrors(_) => Failure::usage(
                message,
            )
            .next("choose another --name, or remove this cluster with `cluster down --purge`"),
            EngineError::OtherSettings => Failure::usage(message)
                .next("start it without them, and change them with `cluster upgrade`"),
            EngineError::Save { .. } => Failure::failed(message),
            EngineError::NotFound(_)
            | EngineError::DoesNotRun { .. }
            | EngineError::TooOld { .. }
            | EngineError::OtherProgram { .. } => Failure::failed(message).next(HOW_TO_GET_ETCD),
        }
    }
}
