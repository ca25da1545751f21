//! The user at the terminal, on whose behalf the handle of a cluster acts.

mod notices;

use futures::future::LocalBoxFuture;

use crate::Global;
use crate::cluster::surveyed::state;
use crate::common::login_options::LoginOptions;
use crate::common::tls_options::TlsOptions;
use crate::common::{confirmation, supervisor_call};
use crate::output::{self, Progress};
use kvraft_advice::Kvctl;
use kvraft_config::ClusterDirectory;
use kvraft_control::SupervisorClient;
use kvraft_etcd_client::survey::SurveyedMember;
use kvraft_handle::{Activity, Notice, Operator, OperatorError, ProgressLine};
use kvraft_net::login::Login;
use kvraft_net::tls::Credentials;

pub struct TerminalOperator {
    login: LoginOptions,
    tls: TlsOptions,
    kvctl: Kvctl,
}

impl TerminalOperator {
    pub fn new(global: &Global) -> TerminalOperator {
        TerminalOperator {
            login: global.login.clone(),
            tls: global.tls.clone(),
            kvctl: global.kvctl(),
        }
    }
}

impl Operator for TerminalOperator {
    fn login(&self) -> Result<Option<Login>, OperatorError> {
        Ok(self.login.get()?)
    }

    fn credentials(
        &self,
        directory: Option<&ClusterDirectory>,
    ) -> Result<Option<Credentials>, OperatorError> {
        Ok(self.tls.credentials(directory)?)
    }

    fn notify(&self, notice: Notice) {
        notices::print(notice, &self.kvctl);
    }

    fn begin(&self, activity: Activity) -> Box<dyn ProgressLine> {
        Box::new(match activity {
            Activity::Copying { bytes } | Activity::ReadingBackup { bytes } => {
                Progress::bytes(activity.to_string(), bytes)
            }
            _ => Progress::spinner(activity.to_string()),
        })
    }

    fn follow<'a>(
        &'a self,
        supervisor: &'a SupervisorClient,
        activity: Activity,
    ) -> LocalBoxFuture<'a, OperatorError> {
        Box::pin(
            async move { supervisor_call::follow(supervisor, &activity.to_string()).await.into() },
        )
    }

    fn confirm_removal<'a>(
        &'a self,
        member: &'a SurveyedMember,
    ) -> LocalBoxFuture<'a, Result<(), OperatorError>> {
        Box::pin(confirm_removal(member))
    }
}

async fn confirm_removal(member: &SurveyedMember) -> Result<(), OperatorError> {
    if !confirmation::is_typed_by_a_person() {
        return Ok(());
    }
    let name = member.name();
    output::note(format!(
        "{name} ({}) is {}. Once removed, it can return only as a new member, without its data.\n\
         Type its name to remove it:",
        member.listed.peer_ur_ls.join(","),
        state(member)
    ));
    Ok(confirmation::read_answer(|answer| answer == name).await?)
}

impl ProgressLine for Progress {
    fn continue_with(&self, activity: Activity) {
        self.message(activity.to_string());
    }

    fn copied(&self, bytes: u64) {
        self.position(bytes);
    }
}
