//! `grpc.health.v1.Health`: reports the server as healthy whenever it can answer.
//!
//! The status of Maintenance or a read shows the health of the *cluster*. As in etcd, the only
//! service name is the empty one, which denotes the whole server.

use tonic::Status;

use super::call::{Call, reply};
use super::response::GrpcResponse;
use kvraft_schema::pb::grpc::health::v1 as pb;
use kvraft_schema::pb::grpc::health::v1::health_check_response::ServingStatus;

pub struct Health;

impl Health {
    pub async fn route(self, method: &str, call: Call) -> Option<GrpcResponse> {
        Some(match method {
            "Check" => {
                call.unary(async |request: pb::HealthCheckRequest, _| {
                    match request.service.is_empty() {
                        true => Ok(answer(ServingStatus::Serving)),
                        false => Err(Status::not_found("unknown service")),
                    }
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
