//! `grpc.health.v1.Health`: reports the server as healthy whenever it can answer.
//!
//! As in etcd, the empty service name denotes the whole server. A check of [`QUORUM`] succeeds once
//! a quorum has confirmed this node's state. Unlike a read, it needs no user.

use tonic::Status;

use super::call::{Call, reply};
use super::response::GrpcResponse;
use super::status::denied;
use crate::access::Access;
use kvraft_schema::pb::grpc::health::v1 as pb;
use kvraft_schema::pb::grpc::health::v1::health_check_response::ServingStatus;

const QUORUM: &str = "kvraft.quorum";

pub struct Health {
    pub access: Access,
}

impl Health {
    pub async fn route(self, method: &str, call: Call) -> Option<GrpcResponse> {
        Some(match method {
            "Check" => {
                call.unary(async move |request: pb::HealthCheckRequest, timeout| {
                    match request.service.as_str() {
                        "" => {}
                        QUORUM => self.access.connection.catch_up(timeout).await.map_err(denied)?,
                        _ => return Err(Status::not_found("unknown service")),
                    }
                    Ok(answer(ServingStatus::Serving))
                })
                .await
            }
            "Watch" => {
                call.server_stream(async |request: pb::HealthCheckRequest, replies| {
                    let status = match request.service.is_empty() {
                        true => ServingStatus::Serving,
                        false => ServingStatus::ServiceUnknown,
                    };
                    // The status never changes, so the stream stays open until the client leaves.
                    if reply(&replies, answer(status)).await.is_ok() {
                        replies.closed().await;
                    }
                    Ok(())
                })
                .await
            }
            _ => return None,
        })
    }
}

fn answer(status: ServingStatus) -> pb::HealthCheckResponse {
    pb::HealthCheckResponse { status: status.into() }
}
