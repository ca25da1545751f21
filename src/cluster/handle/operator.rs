//! The person or program on whose behalf a handle acts.

use futures::future::LocalBoxFuture;

use super::activity::Activity;
use super::notice::Notice;
use kvraft_config::ClusterDirectory;
use kvraft_control::SupervisorClient;
use kvraft_etcd_client::survey::SurveyedMember;
use kvraft_net::login::Login;
use kvraft_net::tls::Credentials;

/// Error of an [`Operator`], which the handle returns to its caller unchanged.
pub type OperatorError = Box<dyn std::error::Error + Send + Sync>;

pub trait Operator {
    /// Returns the user to act as, if any. The handle asks only when it needs one, because the
    /// answer may take a prompt.
    fn login(&self) -> Result<Option<Login>, OperatorError>;

    /// Returns the certificates for the cluster in `directory`, or else for the endpoints.
    fn credentials(
        &self,
        directory: Option<&ClusterDirectory>,
    ) -> Result<Option<Credentials>, OperatorError>;

    fn notify(&self, notice: Notice);

    /// Shows an activity until the result is dropped.
    fn begin(&self, activity: Activity) -> Box<dyn ProgressLine>;

    /// Shows the progress of a long call of the `supervisor`. The future completes only to cancel
    /// that call.
    fn follow<'a>(
        &'a self,
        supervisor: &'a SupervisorClient,
        activity: Activity,
    ) -> LocalBoxFuture<'a, OperatorError>;

    /// Fails unless the `member` may be removed, which cannot be undone.
    fn confirm_removal<'a>(
        &'a self,
        member: &'a SurveyedMember,
    ) -> LocalBoxFuture<'a, Result<(), OperatorError>>;
}

/// Display of work that is under way.
pub trait ProgressLine {
    /// Replaces the activity with its next step.
    fn continue_with(&self, activity: Activity);

    /// Sets the number of bytes that [`Activity::Copying`] or [`Activity::ReadingBackup`] has done.
    fn copied(&self, bytes: u64);
}
