//! Steps that use TLS, users, a named client, a fork or an inspection, and the model's rules for
//! them. None of them changes which nodes run or reach each other.

use super::model::{Model, Outcome, require};
use super::network::Service;
use super::step::{Setup, Transport, word};
use crate::support::Kind;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TlsMode {
    Off,
    Allow,
    Prefer,
    Require,
}

/// A fault that lets no call of the named client succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientFault {
    Cut,
    Reset,
    Refuse,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    SwitchTls(TlsMode),
    /// Issues a certificate to a guest, who keeps a copy that receives no updates.
    IssueCertificate,
    RevokeCertificate,
    RotateCertificates,
    ReplaceAuthority,
    /// Adds root and alice, gives her a role that may write, and enables authentication.
    AddUsers,
    EnableAuth,
    DisableAuth,
    GrantRole,
    RevokeRole,
    NameClient,
    DisturbClient(ClientFault),
    Fork,
    RemoveFork,
    Verify,
    Doctor,
    DoctorAtEndpoints,
}

/// The part of the model that these steps change.
#[derive(Clone, Copy, Debug)]
pub struct Features {
    pub tls: TlsMode,
    /// `None` until the guest has a certificate.
    pub is_guest_trusted: Option<bool>,
    /// True if some node may be older than the directory of its certificate.
    pub has_replaced_directories: bool,
    pub has_users: bool,
    pub needs_login: bool,
    pub alice_has_role: bool,
    pub has_named_client: bool,
    pub has_client_fault: bool,
    pub has_fork: bool,
}

impl Features {
    pub fn new(setup: Setup) -> Features {
        Features {
            tls: if setup.kind == Kind::Tls { TlsMode::Require } else { TlsMode::Off },
            is_guest_trusted: None,
            has_replaced_directories: false,
            has_users: false,
            needs_login: false,
            alice_has_role: false,
            has_named_client: false,
            has_client_fault: false,
            has_fork: false,
        }
    }
}

/// Sets a flag, and declines a step that would leave it as it is.
fn switch(flag: &mut bool, value: bool) -> Option<()> {
    require(std::mem::replace(flag, value) != value)
}

impl Feature {
    pub fn command(self) -> String {
        let line = match self {
            Feature::SwitchTls(mode) => &format!("kvctl cluster tls {}", word(mode)),
            Feature::IssueCertificate => {
                "kvctl certs issue guest && cp -rLT \"$cluster/tls/guest\" \"$KVRAFT_HOME/.guest\""
            }
            Feature::RevokeCertificate => "kvctl certs revoke guest",
            Feature::RotateCertificates => "kvctl certs rotate",
            Feature::ReplaceAuthority => {
                "kvctl certs rotate --ca && kvctl certs rotate && kvctl certs revoke --replaced"
            }
            Feature::AddUsers => "add_users && kvctl auth enable",
            Feature::EnableAuth => "kvctl auth enable",
            Feature::DisableAuth => "kvctl auth disable",
            Feature::GrantRole => "kvctl user grant-role alice app",
            Feature::RevokeRole => "kvctl user revoke-role alice app",
            Feature::NameClient => "kvctl env --client app",
            Feature::DisturbClient(fault) => &format!("kvctl chaos client {} app", word(fault)),
            Feature::Fork => "kvctl cluster fork twin",
            Feature::RemoveFork => "kvctl --name twin down --purge --yes",
            Feature::Verify => "kvctl verify --duration 2s --faults none --clients 4 --rate 100",
            Feature::Doctor => "kvctl doctor",
            Feature::DoctorAtEndpoints => "at_endpoints doctor",
        };
        line.to_owned()
    }

    fn is_refused(self, setup: Setup) -> bool {
        match self {
            Feature::SwitchTls(_) => setup.kind == Kind::Etcd,
            Feature::AddUsers => setup.kind == Kind::Byzantine,
            Feature::Fork => setup.transport == Transport::Tcp,
            _ => false,
        }
    }

    /// Changes the model as the step changes the cluster, or declines the step.
    pub fn apply(self, model: &mut Model) -> Option<Outcome> {
        let is_healthy = model.is_healthy();
        if self.is_refused(model.setup) {
            return is_healthy.then_some(Outcome::Refused);
        }
        // The outcome of a change is unknown if kvctl sends it to a node that is cut off.
        let takes_changes = model.is_steady() && model.service() == Service::Whole(model.present());
        let all_run = model.running() == model.members();
        let state = &mut model.features;
        let has_tls = state.tls != TlsMode::Off;
        match self {
            Feature::RevokeCertificate
            | Feature::RotateCertificates
            | Feature::ReplaceAuthority
                if state.has_replaced_directories =>
            {
                return None;
            }
            Feature::SwitchTls(mode) => {
                state.has_replaced_directories = false;
                require(is_healthy && mode != state.tls)?;
                state.tls = mode;
            }
            Feature::IssueCertificate => {
                require(has_tls && state.is_guest_trusted.is_none())?;
                state.is_guest_trusted = Some(true);
            }
            Feature::RevokeCertificate => switch(state.is_guest_trusted.as_mut()?, false)?,
            Feature::RotateCertificates => require(has_tls)?,
            Feature::ReplaceAuthority => {
                require(has_tls)?;
                state.is_guest_trusted = state.is_guest_trusted.and(Some(false));
            }
            Feature::AddUsers => {
                require(takes_changes)?;
                switch(&mut state.has_users, true)?;
                state.needs_login = true;
                state.alice_has_role = true;
            }
            Feature::EnableAuth | Feature::DisableAuth => {
                require(takes_changes && state.has_users)?;
                switch(&mut state.needs_login, self == Feature::EnableAuth)?;
            }
            Feature::GrantRole | Feature::RevokeRole => {
                require(takes_changes && state.has_users)?;
                switch(&mut state.alice_has_role, self == Feature::GrantRole)?;
            }
            Feature::NameClient => switch(&mut state.has_named_client, true)?,
            Feature::DisturbClient(_) => {
                require(state.has_named_client)?;
                switch(&mut state.has_client_fault, true)?;
            }
            Feature::Fork | Feature::RemoveFork => {
                require(all_run)?;
                switch(&mut state.has_fork, self == Feature::Fork)?;
            }
            Feature::Verify | Feature::Doctor | Feature::DoctorAtEndpoints => {
                require(is_healthy && model.faults.is_empty() && !state.has_client_fault)?;
                // Byzantine nodes give their status only to their supervisor.
                require(self != Feature::DoctorAtEndpoints || model.setup.kind != Kind::Byzantine)?;
            }
        }
        Some(Outcome::Done)
    }
}
