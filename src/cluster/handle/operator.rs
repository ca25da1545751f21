//! The person or program on whose behalf a handle acts.

use futures::future::LocalBoxFuture;

use kvraft_config::ClusterDirectory;
use kvraft_control::SupervisorClient;
use kvraft_etcd_client::survey::SurveyedMember;
use kvraft_net::login::Login;
use kvraft_net::tls::Credentials;
use kvraft_supervisor::failure::Failure;

pub trait Operator {
    /// Returns the user to act as, if any. The handle asks only when it needs one, because the
    /// answer may take a prompt.
    fn login(&self) -> Result<Option<Login>, Failure>;

    /// Returns the certificates for the cluster in `directory`, or else for the endpoints.
    fn credentials(
        &self,
        directory: Option<&ClusterDirectory>,
    ) -> Result<Option<Credentials>, Failure>;

    /// Tells a fact that the operator should know, although the work continues.
    fn note(&self, text: &str);

    /// Tells a fact that may need a remedy, although the work continues.
    fn warn(&self, text: &str);

    /// Shows a command of etcd's programs, with which an operator can repeat a step in production.
    fn show_command(&self, line: &str);

    /// Shows an activity until the result is dropped.
    fn begin(&self, activity: &str) -> Box<dyn ProgressLine>;

    /// Same as [`Operator::begin`], for an activity that counts bytes, of which there are `total`.
    fn begin_copy(&self, activity: &str, total: Option<u64>) -> Box<dyn ProgressLine>;

    /// Shows the progress of a long call of the `supervisor`. The future completes only to cancel
    /// that call.
    fn follow<'a>(
        &'a self,
        supervisor: &'a SupervisorClient,
        activity: &'a str,
    ) -> LocalBoxFuture<'a, Failure>;

    /// Fails unless the `member` may be removed, which cannot be undone.
    fn confirm_removal<'a>(
        &'a self,
        member: &'a SurveyedMember,
    ) -> LocalBoxFuture<'a, Result<(), Failure>>;
}

/// Display of work that is under way.
pub trait ProgressLine {
    /// Replaces the activity with its next step.
    fn continue_with(&self, activity: &str);

    /// Sets the number of bytes that a [copy](Operator::begin_copy) has done.
    fn copied(&self, bytes: u64);
}
