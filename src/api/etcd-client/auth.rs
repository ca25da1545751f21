//! Users, roles and logins.

use std::time::Duration;

use bytes::Bytes;
use tonic::Status;

use super::call::{Method, TOKEN_RENEWALS, request, unary};
use super::error::needs_login;
use super::pool::EndpointChannel;
use super::{Client, Error, Permission, pb};
use crate::reason::Reason;
use kvraft_kv::auth::AuthError;
use kvraft_net::login::{Login, PLACEHOLDER_TOKEN};
use kvraft_schema::pb::authpb::UserAddOptions;

const AUTHENTICATE: Method = Method::read("/etcdserverpb.Auth/Authenticate").with_leader(true);
const ENABLE: Method = Method::write("/etcdserverpb.Auth/AuthEnable");
const DISABLE: Method = Method::write("/etcdserverpb.Auth/AuthDisable");
const STATUS: Method = Method::read("/etcdserverpb.Auth/AuthStatus");
const USER_ADD: Method = Method::write("/etcdserverpb.Auth/UserAdd");
const USER_GET: Method = Method::read("/etcdserverpb.Auth/UserGet");
const USER_LIST: Method = Method::read("/etcdserverpb.Auth/UserList");
const USER_DELETE: Method = Method::write("/etcdserverpb.Auth/UserDelete");
const USER_PASSWORD: Method = Method::write("/etcdserverpb.Auth/UserChangePassword");
const USER_GRANT: Method = Method::write("/etcdserverpb.Auth/UserGrantRole");
const USER_REVOKE: Method = Method::write("/etcdserverpb.Auth/UserRevokeRole");
const ROLE_ADD: Method = Method::write("/etcdserverpb.Auth/RoleAdd");
const ROLE_GET: Method = Method::read("/etcdserverpb.Auth/RoleGet");
const ROLE_LIST: Method = Method::read("/etcdserverpb.Auth/RoleList");
const ROLE_DELETE: Method = Method::write("/etcdserverpb.Auth/RoleDelete");
const ROLE_GRANT: Method = Method::write("/etcdserverpb.Auth/RoleGrantPermission");
const ROLE_REVOKE: Method = Method::write("/etcdserverpb.Auth/RoleRevokePermission");

/// Maximum time for a login at one endpoint. Hashing a password may take a busy server a while.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(3);

/// Response that has only a header, as all responses to changes do.
type Done = pb::AuthEnableResponse;

#[doc(hidden)]
impl Client {
    /// Returns the client's token, which is empty without a login. Logs in if necessary.
    pub(super) async fn token(
        &self,
        target: &EndpointChannel,
        left: Duration,
    ) -> Result<Bytes, Status> {
        let Some(login) = &self.login else { return Ok(Bytes::new()) };
        login.token_for_server(&target.name, async || log_in(target, login, left).await).await
    }

    /// Returns a token for a stream. A stream reports an expired token late and in several forms,
    /// so a call that any user may make tests the token first.
    pub(super) async fn tested_token(&self, target: &EndpointChannel) -> Result<Bytes, Status> {
        let Some(login) = &self.login else { return Ok(Bytes::new()) };
        let (method, limit) = (USER_GET.with_leader(true), self.options.attempt_timeout);
        for _ in 0..TOKEN_RENEWALS {
            let token = self.token(target, self.options.timeout).await?;
            let message = pb::AuthUserGetRequest { name: login.user().to_owned() };
            let test = unary(target, method, request(method, message, &token), limit);
            match tokio::time::timeout(limit, test).await {
                Ok(Err(status)) if needs_login(status.message()) => {
                    login.forget_token_for_server(&target.name, &token).await;
                }
                Ok(Ok(pb::AuthUserGetResponse { .. }) | Err(_)) | Err(_) => return Ok(token),
            }
        }
        self.token(target, self.options.timeout).await
    }

    async fn change(
        &self,
        method: Method,
        message: impl prost::Message + Clone + 'static,
    ) -> Result<(), Error> {
        self.call(method, message).await.map(|_: Done| ())
    }

    /// Checks a password and returns a token, for use by another program.
    pub async fn authenticate(&self, login: &Login) -> Result<String, Error> {
        let answer: pb::AuthenticateResponse =
            self.with_login(None).call(AUTHENTICATE, credentials(login)).await?;
        Ok(answer.token)
    }

    /// Enables authentication. The user root must exist and have the role root.
    pub async fn auth_enable(&self) -> Result<(), Error> {
        self.change(ENABLE, pb::AuthEnableRequest {}).await
    }

    pub async fn auth_disable(&self) -> Result<(), Error> {
        self.change(DISABLE, pb::AuthDisableRequest {}).await
    }

    /// Needs etcd 3.5 or later.
    pub async fn auth_status(&self) -> Result<pb::AuthStatusResponse, Error> {
        self.call(STATUS, pb::AuthStatusRequest {}).await
    }

    /// Adds a user. Without a password, the user needs a certificate.
    pub async fn user_add(&self, name: &str, password: Option<&str>) -> Result<(), Error> {
        let request = pb::AuthUserAddRequest {
            name: name.into(),
            password: password.unwrap_or_default().into(),
            options: Some(UserAddOptions { no_password: password.is_none() }),
            hashed_password: String::new(),
        };
        self.change(USER_ADD, request).await
    }

    /// Returns the roles of a user.
    pub async fn user_get(&self, name: &str) -> Result<Vec<String>, Error> {
        let request = pb::AuthUserGetRequest { name: name.into() };
        self.call(USER_GET, request).await.map(|it: pb::AuthUserGetResponse| it.roles)
    }

    pub async fn user_list(&self) -> Result<Vec<String>, Error> {
        let request = pb::AuthUserListRequest {};
        self.call(USER_LIST, request).await.map(|it: pb::AuthUserListResponse| it.users)
    }

    pub async fn user_delete(&self, name: &str) -> Result<(), Error> {
        self.change(USER_DELETE, pb::AuthUserDeleteRequest { name: name.into() }).await
    }

    /// Changes a password, which invalidates the user's tokens.
    pub async fn user_change_password(&self, name: &str, password: &str) -> Result<(), Error> {
        let (name, password, hashed_password) = (name.into(), password.into(), String::new());
        let request = pb::AuthUserChangePasswordRequest { name, password, hashed_password };
        self.change(USER_PASSWORD, request).await
    }

    pub async fn user_grant_role(&self, user: &str, role: &str) -> Result<(), Error> {
        let request = pb::AuthUserGrantRoleRequest { user: user.into(), role: role.into() };
        self.change(USER_GRANT, request).await
    }

    pub async fn user_revoke_role(&self, user: &str, role: &str) -> Result<(), Error> {
        let request = pb::AuthUserRevokeRoleRequest { name: user.into(), role: role.into() };
        self.change(USER_REVOKE, request).await
    }

    pub async fn role_add(&self, name: &str) -> Result<(), Error> {
        self.change(ROLE_ADD, pb::AuthRoleAddRequest { name: name.into() }).await
    }

    /// Returns the permissions of a role.
    pub async fn role_get(&self, name: &str) -> Result<Vec<Permission>, Error> {
        let request = pb::AuthRoleGetRequest { role: name.into() };
        self.call(ROLE_GET, request).await.map(|it: pb::AuthRoleGetResponse| it.perm)
    }

    pub async fn role_list(&self) -> Result<Vec<String>, Error> {
        let request = pb::AuthRoleListRequest {};
        self.call(ROLE_LIST, request).await.map(|it: pb::AuthRoleListResponse| it.roles)
    }

    pub async fn role_delete(&self, name: &str) -> Result<(), Error> {
        self.change(ROLE_DELETE, pb::AuthRoleDeleteRequest { role: name.into() }).await
    }

    pub async fn role_grant_permission(
        &self,
        role: &str,
        permission: Permission,
    ) -> Result<(), Error> {
        let request =
            pb::AuthRoleGrantPermissionRequest { name: role.into(), perm: Some(permission) };
        self.change(ROLE_GRANT, request).await
    }

    /// Revokes the permission that was granted with exactly this key and range end.
    pub async fn role_revoke_permission(
        &self,
        role: &str,
        key: Bytes,
        range_end: Bytes,
    ) -> Result<(), Error> {
        let request = pb::AuthRoleRevokePermissionRequest { role: role.into(), key, range_end };
        self.change(ROLE_REVOKE, request).await
    }
}

fn credentials(login: &Login) -> pb::AuthenticateRequest {
    pb::AuthenticateRequest { name: login.user().into(), password: login.password().into() }
}

/// Makes one attempt to get a token.
async fn log_in(target: &EndpointChannel, login: &Login, left: Duration) -> Result<Bytes, Status> {
    let (request, limit) =
        (request(AUTHENTICATE, credentials(login), &Bytes::new()), left.min(LOGIN_TIMEOUT));
    let answer = tokio::time::timeout(limit, unary(target, AUTHENTICATE, request, limit)).await;
    match answer.map_err(|_| Status::deadline_exceeded("the server did not answer in time"))? {
        Ok(pb::AuthenticateResponse { token, .. }) => Ok(token.into()),
        Err(status)
            if Reason::of_text(status.message()) == Some(Reason::Auth(AuthError::NotEnabled)) =>
        {
            // etcd 3.4 refuses any token now, so it is sent only where a certificate may exist.
            Ok(if target.tls.is_some() { PLACEHOLDER_TOKEN } else { Bytes::new() })
        }
        Err(status) => Err(status),
    }
}
