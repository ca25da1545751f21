//! `etcdserverpb.Auth`: users, roles and logins.
//!
//! A change is an [`AuthOperation`] in the log. A read is linearizable, as in etcd.

use std::rc::Rc;
use std::time::Duration;

use tonic::Status;

use super::applied::Applied;
use super::backend::Backend;
use super::call::Call;
use super::header::current_header;
use super::response::GrpcResponse;
use super::status::{denied, retry_later};
use crate::access::{Access, AccessError, Action};
use kvraft_kv::auth::{
    AuthError, AuthOperation, AuthStore, PasswordHash, Permission, PermissionKind, ROOT,
    Requirement,
};
use kvraft_schema::pb::authpb::permission::Type;
use kvraft_schema::pb::{authpb, etcdserverpb as pb};

/// Auth service of one call.
pub struct Auth {
    pub backend: Rc<dyn Backend>,
    pub access: Access,
}

type Header = Option<pb::ResponseHeader>;

impl Auth {
    pub async fn route(self, method: &str, call: Call) -> Option<GrpcResponse> {
        /// Answers with a method of the service.
        macro_rules! answer {
            ($method:ident) => {
                call.unary(async move |message, time| self.$method(message, time).await).await
            };
        }
        /// Converts the request to an operation, and answers with only a header.
        macro_rules! change {
            ($request:pat => $operation:expr, $response:ident) => {
                call.unary(async move |$request, time| {
                    Ok(self.change($operation, time).await?.map(|header| pb::$response { header }))
                })
                .await
            };
        }
        use AuthOperation as To;
        Some(match method {
            "Authenticate" => answer!(authenticate),
            "AuthStatus" => answer!(status),
            "UserAdd" => answer!(add_user),
            "UserGet" => answer!(user),
            "UserList" => answer!(users),
            "UserChangePassword" => answer!(change_password),
            "RoleGet" => answer!(role),
            "RoleList" => answer!(roles),
            "AuthEnable" => change!(pb::AuthEnableRequest {} => To::Enable, AuthEnableResponse),
            "AuthDisable" => change!(pb::AuthDisableRequest {} => To::Disable, AuthDisableResponse),
            "UserDelete" => change!(
                pb::AuthUserDeleteRequest { name } => To::DeleteUser { name },
                AuthUserDeleteResponse
            ),
            "UserGrantRole" => change!(
                pb::AuthUserGrantRoleRequest { user, role } => To::GrantRole { user, role },
                AuthUserGrantRoleResponse
            ),
            "UserRevokeRole" => change!(
                pb::AuthUserRevokeRoleRequest { name, role } => To::RevokeRole { user: name, role },
                AuthUserRevokeRoleResponse
            ),
            "RoleAdd" => change!(
                pb::AuthRoleAddRequest { name } => To::AddRole { name },
                AuthRoleAddResponse
            ),
            "RoleDelete" => change!(
                pb::AuthRoleDeleteRequest { role } => To::DeleteRole { name: role },
                AuthRoleDeleteResponse
            ),
            "RoleGrantPermission" => change!(
                pb::AuthRoleGrantPermissionRequest { name, perm } =>
                    To::GrantPermission { role: name, permission: permission(perm)? },
                AuthRoleGrantPermissionResponse
            ),
            "RoleRevokePermission" => change!(
                pb::AuthRoleRevokePermissionRequest { role, key, range_end } =>
                    To::RevokePermission { role, key, range_end },
                AuthRoleRevokePermissionResponse
            ),
            _ => return None,
        })
    }

    async fn authenticate(
        &self,
        pb::AuthenticateRequest { name, password }: pb::AuthenticateRequest,
        timeout: Duration,
    ) -> Result<pb::AuthenticateResponse, Status> {
        let token = match self.access.connection.log_in(name, password, timeout).await {
            // Tokens expire, so there will be room again.
            Err(AccessError::Denied(AuthError::TooMany)) => return Err(retry_later()),
            token => token.map_err(denied)?,
        };
        Ok(pb::AuthenticateResponse { header: self.header(), token })
    }

    async fn status(
        &self,
        _: pb::AuthStatusRequest,
        timeout: Duration,
    ) -> Result<pb::AuthStatusResponse, Status> {
        let auth = self.read(Requirement::Root, "AuthStatus", timeout).await.map_err(denied)?;
        let (enabled, auth_revision) = (auth.is_enabled(), auth.revision());
        Ok(pb::AuthStatusResponse { header: self.header(), enabled, auth_revision })
    }

    async fn add_user(
        &self,
        request: pb::AuthUserAddRequest,
        timeout: Duration,
    ) -> Result<Applied<pb::AuthUserAddResponse>, Status> {
        let pb::AuthUserAddRequest { name, password, options, hashed_password } = request;
        let action = Action::Admin("UserAdd", Some(&name));
        let password = match options.is_some_and(|options| options.no_password) {
            true => None,
            false => Some(self.hash((password, hashed_password), action, timeout).await?),
        };
        let applied = self.change(AuthOperation::AddUser { name, password }, timeout).await?;
        Ok(applied.map(|header| pb::AuthUserAddResponse { header }))
    }

    async fn change_password(
        &self,
        request: pb::AuthUserChangePasswordRequest,
        timeout: Duration,
    ) -> Result<Applied<pb::AuthUserChangePasswordResponse>, Status> {
        let pb::AuthUserChangePasswordRequest { name, password, hashed_password } = request;
        let action = Action::Admin("UserChangePassword", Some(&name));
        let password = self.hash((password, hashed_password), action, timeout).await?;
        let applied =
            self.change(AuthOperation::ChangePassword { name, password }, timeout).await?;
        Ok(applied.map(|header| pb::AuthUserChangePasswordResponse { header }))
    }

    async fn hash(
        &self,
        (password, hashed_password): (String, String),
        action: Action<'_>,
        timeout: Duration,
    ) -> Result<PasswordHash, Status> {
        // Ignoring the hash would leave the user with an empty password.
        if password.is_empty() && !hashed_password.is_empty() {
            return Err(Status::unimplemented("etcdserver: send the password instead of its hash"));
        }
        self.access.hash_password(password, action, timeout).await.map_err(denied)
    }

    async fn user(
        &self,
        pb::AuthUserGetRequest { name }: pb::AuthUserGetRequest,
        timeout: Duration,
    ) -> Result<pb::AuthUserGetResponse, Status> {
        let auth = self.read(Requirement::User(&name), "UserGet", timeout).await.map_err(denied)?;
        let user = auth.user(&name).ok_or_else(|| denied(AuthError::UserNotFound.into()))?;
        let roles = user.roles.iter().cloned().collect();
        Ok(pb::AuthUserGetResponse { header: self.header(), roles })
    }

    async fn users(
        &self,
        _: pb::AuthUserListRequest,
        timeout: Duration,
    ) -> Result<pb::AuthUserListResponse, Status> {
        let auth = self.read(Requirement::Root, "UserList", timeout).await.map_err(denied)?;
        let users = auth.user_names().cloned().collect();
        Ok(pb::AuthUserListResponse { header: self.header(), users })
    }

    async fn role(
        &self,
        pb::AuthRoleGetRequest { role: name }: pb::AuthRoleGetRequest,
        timeout: Duration,
    ) -> Result<pb::AuthRoleGetResponse, Status> {
        let auth = self.read(Requirement::Role(&name), "RoleGet", timeout).await.map_err(denied)?;
        let role = auth.role(&name).ok_or_else(|| denied(AuthError::RoleNotFound.into()))?;
        let everything = || {
            let (key, range_end) = (Default::default(), b"\0"[..].into());
            authpb::Permission { perm_type: Type::Readwrite.into(), key, range_end }
        };
        let perm = match name == ROOT {
            true => vec![everything()],
            false => role.permissions().iter().map(permission_message).collect(),
        };
        Ok(pb::AuthRoleGetResponse { header: self.header(), perm })
    }

    async fn roles(
        &self,
        _: pb::AuthRoleListRequest,
        timeout: Duration,
    ) -> Result<pb::AuthRoleListResponse, Status> {
        let auth = self.read(Requirement::Root, "RoleList", timeout).await.map_err(denied)?;
        let roles = auth.role_names().cloned().collect();
        Ok(pb::AuthRoleListResponse { header: self.header(), roles })
    }

    /// Returns the current users and roles, if the caller has the right.
    async fn read(
        &self,
        needed: Requirement<'_>,
        method: &str,
        timeout: Duration,
    ) -> Result<AuthStore, AccessError> {
        self.access.connection.catch_up(timeout).await?;
        self.access.check(needed, Action::Call(method))?;
        self.access.connection.inspect(|machine| machine.auth().clone())
    }

    async fn change(
        &self,
        operation: AuthOperation,
        timeout: Duration,
    ) -> Result<Applied<Header>, Status> {
        self.access.change(operation, timeout).await.map_err(denied)?;
        Ok(Applied::new(self.header()))
    }

    fn header(&self) -> Header {
        Some(current_header(&*self.backend))
    }
}

fn permission(message: Option<authpb::Permission>) -> Result<Permission, Status> {
    let missing = || Status::invalid_argument("etcdserver: permission not given");
    kvraft_kv::protocol::etcd::permission(message.ok_or_else(missing)?)
        .ok_or_else(|| denied(AuthError::InvalidManagement.into()))
}

fn permission_message(permission: &Permission) -> authpb::Permission {
    let Permission { key, range_end, kind } = permission.clone();
    let kind = match kind {
        PermissionKind::Read => Type::Read,
        PermissionKind::Write => Type::Write,
        PermissionKind::ReadWrite => Type::Readwrite,
    };
    authpb::Permission { perm_type: kind.into(), key, range_end }
}
