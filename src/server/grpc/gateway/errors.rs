//! Errors as HTTP status and JSON. Calls and streams use different formats.

use http::StatusCode;
use serde::Serialize;
use tonic::{Code, Status};

use kvraft_config::gateway_errors::GatewayErrors;

/// Returns the HTTP status for a gRPC code.
pub fn http_status(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        Code::Cancelled => StatusCode::REQUEST_TIMEOUT,
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => {
            StatusCode::BAD_REQUEST
        }
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

/// Error of etcd 3.6.
#[derive(Serialize)]
struct CurrentError<'a> {
    code: i32,
    message: &'a str,
}

/// Returns the JSON for a call that fails.
pub fn unary_json(status: &Status, form: GatewayErrors) -> String {
    #[derive(Serialize)]
    struct Refusal<'a> {
        error: &'a str,
        message: &'a str,
        code: i32,
    }
    let code = status.code() as i32;
    let message = status.message();
    match form {
        GatewayErrors::Etcd35 => json(&Refusal { error: message, message, code }),
        GatewayErrors::Etcd36 => json(&CurrentError { code, message }),
    }
}

/// Returns the JSON that ends a stream after an error.
pub fn stream_json(status: &Status, form: GatewayErrors) -> String {
    match form {
        GatewayErrors::Etcd35 => old_stream_json(status),
        GatewayErrors::Etcd36 => format!("{{\"error\":{}}}\n", unary_json(status, form)),
    }
}

fn old_stream_json(status: &Status) -> String {
    #[derive(Serialize)]
    struct Last<'a> {
        error: Error<'a>,
    }
    #[derive(Serialize)]
    struct Error<'a> {
        grpc_code: i32,
        http_code: u16,
        message: &'a str,
        http_status: &'a str,
    }
    let http = http_status(status.code());
    json(&Last {
        error: Error {
            grpc_code: status.code() as i32,
            http_code: http.as_u16(),
            message: status.message(),
            http_status: http.canonical_reason().unwrap_or_default(),
        },
    })
}

fn json(value: &impl Serialize) -> String {
    // Cannot fail: the value consists of text and numbers under fixed names.
    serde_json::to_string(value).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn call_and_stream_errors_match_etcds_formats() {
        let text = "etcdserver: key is not provided";
        assert_eq!(
            unary_json(&Status::invalid_argument(text), GatewayErrors::Etcd35),
            format!(r#"{{"error":"{text}","message":"{text}","code":3}}"#)
        );
        let text = "etcdserver: no leader";
        let numbers = r#""grpc_code":14,"http_code":503"#;
        let http = r#""http_status":"Service Unavailable""#;
        assert_eq!(
            stream_json(&Status::unavailable(text), GatewayErrors::Etcd35),
            format!(r#"{{"error":{{{numbers},"message":"{text}",{http}}}}}"#)
        );
    }

    #[test]
    fn each_code_has_its_status() {
        let statuses =
            [200, 408, 500, 400, 504, 404, 409, 403, 429, 400, 409, 400, 501, 500, 503, 500, 401];
        for (code, expected) in statuses.into_iter().enumerate() {
            assert_eq!(http_status(Code::from(code as i32)).as_u16(), expected, "code {code}");
        }
    }
}
