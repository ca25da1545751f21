//! The user at the terminal, on whose behalf the handle of a cluster acts.

use futures::future::LocalBoxFuture;

use crate::Global;
use crate::cluster::surveyed::state;
use crate::common::login_options::LoginOptions;
use crate::common::tls_options::TlsOptions;
use crate::common::{confirmation, supervisor_call};
use crate::failure::Failure;
use crate::output::{self, Progress};
use kvraft_config::ClusterDirectory;
use kvraft_control::SupervisorClient;
use kvraft_etcd_client::survey::SurveyedMember;
use kvraft_handle::{Operator, ProgressLine};
use kvraft_net::login::Login;
use kvraft_net::tls::Credentials;

pub struct TerminalOperator {
    login: LoginOptions,
    tls: TlsOptions,
}

impl TerminalOperator {
    pub fn new(global: &Global) -> TerminalOperator {
        TerminalOperator { login: global.login.clone(), tls: global.tls.clone() }
    }
}

impl Operator for TerminalOperator {
    fn login(&self) -> Result<Option<Login>, Failure> {
        self.login.get()
    }

    fn credentials(
        &self,
        directory: Option<&ClusterDirectory>,
    ) -> Result<Option<Credentials>, Failure> {
        self.tls.credentials(directory)
    }

    fn note(&self, text: &str) {
        output::note(text);
    }

    fn warn(&self, text: &str) {
        output::warn(text);
    }

    fn show_command(&self, line: &str) {
        output::command(line);
    }

    fn begin(&self, activity: &str) -> Box<dyn ProgressLine> {
        Box::new(Progress::spinner(activity))
    }

    fn begin_copy(&self, activity: &str, total: Option<u64>) -> Box<dyn ProgressLine> {
        Box::new(Progress::bytes(activity, total))
    }

    fn follow<'a>(
        &'a self,
        supervisor: &'a SupervisorClient,
        activity: &'a str,
    ) -> LocalBoxFuture<'a, Failure> {
        Box::pin(supervisor_call::follow(supervisor, activity))
    }

    fn confirm_removal<'a>(
        &'a self,
        member: &'a SurveyedMember,
    ) -> LocalBoxFuture<'a, Result<(), Failure>> {
        Box::pin(confirm_removal(member))
    }
}

async fn confirm_removal(member: &SurveyedMember) -> Result<(), Failure> {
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
    confirmation::read_answer(|answer| answer == name).await
}

impl ProgressLine for Progress {
    fn continue_with(&self, activity: &str) {
        self.message(activity);
    }

    fn copied(&self, bytes: u64) {
        self.position(bytes);
    }
}
