//! `etcdserverpb.Auth`, as etcd answers it while authentication is off and no users or roles exist.
//!
//! Users and roles are not supported. Requests to create one fail with UNIMPLEMENTED. All other
//! requests are answered as if none existed. The server must not pretend to protect data that it
//! does not protect.

use std::rc::Rc;

use tonic::body::Body;
use tonic::{Code, Status};

use super::backend::Backend;
use super::call::Call;
use super::header::current_header;
use super::pb::etcdserverpb as pb;

/// Auth service of one connection.
pub struct Auth {
    pub backend: Rc<dyn Backend>,
}

/// Revision of a user store that was never changed.
const AUTH_REVISION: u64 = 1;

impl Auth {
    pub async fn route(self: Rc<Self>, method: &str, call: Call) -> Option<http::Response<Body>> {
        let it = self;
        Some(match method {
            "AuthEnable" => {
                call.unary(async |_: pb::AuthEnableRequest, _| {
                    failed_precondition::<pb::AuthEnableResponse>(
                        "etcdserver: root user does not exist",
                    )
                })
                .await
            }
            "AuthDisable" => {
                call.unary(async move |_: pb::AuthDisableRequest, _| {
                    Ok(pb::AuthDisableResponse { header: Some(current_header(&*it.backend)) })
                })
                .await
            }
            "AuthStatus" => {
                call.unary(async move |_: pb::AuthStatusRequest, _| {
                    let (header, auth_revision) =
                        (Some(current_header(&*it.backend)), AUTH_REVISION);
                    Ok(pb::AuthStatusResponse { header, enabled: false, auth_revision })
                })
                .await
            }
            "Authenticate" => {
                call.unary(async |_: pb::AuthenticateRequest, _| {
                    failed_precondition::<pb::AuthenticateResponse>(
                        "etcdserver: authentication is not enabled",
                    )
                })
                .await
            }
            "UserList" => {
                call.unary(async move |_: pb::AuthUserListRequest, _| {
                    Ok(pb::AuthUserListResponse {
                        header: Some(current_header(&*it.backend)),
                        users: Vec::new(),
                    })
                })
                .await
            }
            "RoleList" => {
                call.unary(async move |_: pb::AuthRoleListRequest, _| {
                    Ok(pb::AuthRoleListResponse {
                        header: Some(current_header(&*it.backend)),
                        roles: Vec::new(),
                    })
                })
                .await
            }
            method => return route_user_or_role(method, call).await,
        })
    }
}

/// Answers methods that concern a single user or role.
async fn route_user_or_role(method: &str, call: Call) -> Option<http::Response<Body>> {
    Some(match method {
        "UserAdd" => {
            call.unary(async |request: pb::AuthUserAddRequest, _| {
                unsupported::<pb::AuthUserAddResponse>(&request.name, "user")
            })
            .await
        }
        "RoleAdd" => {
            call.unary(async |request: pb::AuthRoleAddRequest, _| {
                unsupported::<pb::AuthRoleAddResponse>(&request.name, "role")
            })
            .await
        }
        "UserGet" => {
            call.unary(async |_: pb::AuthUserGetRequest, _| no_user::<pb::AuthUserGetResponse>())
                .await
        }
        "UserDelete" => {
            call.unary(async |_: pb::AuthUserDeleteRequest, _| {
                no_user::<pb::AuthUserDeleteResponse>()
            })
            .await
        }
        "UserChangePassword" => {
            call.unary(async |_: pb::AuthUserChangePasswordRequest, _| {
                no_user::<pb::AuthUserChangePasswordResponse>()
            })
            .await
        }
        "UserGrantRole" => {
            call.unary(async |_: pb::AuthUserGrantRoleRequest, _| {
                no_user::<pb::AuthUserGrantRoleResponse>()
            })
            .await
        }
        "UserRevokeRole" => {
            call.unary(async |_: pb::AuthUserRevokeRoleRequest, _| {
                no_user::<pb::AuthUserRevokeRoleResponse>()
            })
            .await
        }
        "RoleGet" => {
            call.unary(async |_: pb::AuthRoleGetRequest, _| no_role::<pb::AuthRoleGetResponse>())
                .await
        }
        "RoleDelete" => {
            call.unary(async |_: pb::AuthRoleDeleteRequest, _| {
                no_role::<pb::AuthRoleDeleteResponse>()
            })
            .await
        }
        "RoleGrantPermission" => {
            call.unary(async |request: pb::AuthRoleGrantPermissionRequest, _| match request.perm {
                Some(_) => no_role::<pb::AuthRoleGrantPermissionResponse>(),
                None => Err(Status::invalid_argument("etcdserver: permission not given")),
            })
            .await
        }
        "RoleRevokePermission" => {
            call.unary(async |_: pb::AuthRoleRevokePermissionRequest, _| {
                no_role::<pb::AuthRoleRevokePermissionResponse>()
            })
            .await
        }
        _ => return None,
    })
}

fn failed_precondition<A>(text: &str) -> Result<A, Status> {
    Err(Status::new(Code::FailedPrecondition, text))
}

fn no_user<A>() -> Result<A, Status> {
    failed_precondition("etcdserver: user name not found")
}

fn no_role<A>() -> Result<A, Status> {
    failed_precondition("etcdserver: role name not found")
}

fn unsupported<A>(name: &str, what: &str) -> Result<A, Status> {
    if name.is_empty() {
        return Err(Status::invalid_argument(format!("etcdserver: {what} name is empty")));
    }
    let text = format!("etcdserver: {what}s are not supported: kvraft has no access control yet");
    Err(Status::unimplemented(text))
}
