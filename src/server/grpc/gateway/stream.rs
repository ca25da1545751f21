//! Streams through the gateway: one line of JSON for each answer.
//!
//! There are no background tasks. The next answer is requested when the connection has taken the
//! last one, and the client's next message when the service wants it. A slow client or service thus
//! delays only itself.

use std::sync::Arc;

use bytes::{Buf, Bytes};
use futures::{Stream, TryStreamExt};
use http::Request;
use http_body_util::{Full, StreamBody};
use hyper::body::Frame;
use tonic::Status;
use tonic::body::Body;

use super::call::{Answers, CHUNK_BYTES, decode, first_message, framed, internal, only_message};
use super::descriptors::{MessageIndex, Method};
use super::json_encoder::JsonEncoder;
use super::json_stream::JsonStream;
use super::{Gateway, HttpResponse, JSON, errors, success, with_body};
use crate::admission::CallPermit;
use crate::response::Framed;
use crate::status;
use kvraft_config::gateway_errors::GatewayErrors;

impl Gateway {
    /// Answers a request with a stream, which begins with the service's first message. An error
    /// before the service was called has the format of a call's error, and any other that of a
    /// stream's.
    pub async fn stream(
        &self,
        method: &Method,
        request: Request<Body>,
        permit: Arc<CallPermit>,
    ) -> Result<HttpResponse, Status> {
        let (parts, body) = request.into_parts();
        let body = match method.client_streaming {
            true => {
                let mut values = JsonStream::new(body, Arc::clone(&permit));
                let first = tokio::time::timeout(self.limit, values.next()).await;
                match first.map_err(|_| status::timed_out())?? {
                    Some(first) => {
                        let first = decode(method.input, first, &permit).await?;
                        let first = framed(&first.map_err(Status::unknown)?)?;
                        Body::new(StreamBody::new(messages(first, values, method.input)))
                    }
                    None => Body::empty(),
                }
            }
            false => only_message(method, body, self.limit, &permit).await?,
        };
        let first = match self.open(method, &parts.headers, body, Arc::clone(&permit)).await {
            Ok(mut answers) => answers.try_next().await.map(|first| (first, answers)),
            Err(status) => Err(status),
        };
        Ok(match first {
            Ok((first, answers)) => {
                let lines = JsonLines {
                    is_finished: first.is_none(),
                    unwritten: first,
                    answers,
                    output: method.output,
                    unfinished: None,
                    errors: self.errors,
                    _permit: permit,
                };
                success(Body::new(StreamBody::new(lines.stream())))
            }
            Err(status) => {
                let text = errors::stream_json(&status, self.errors);
                let status = errors::http_status(status.code());
                with_body(status, JSON, Body::new(Full::from(text)))
            }
        })
    }
}

/// Returns the client's messages. An invalid message ends them, as does the end of the body. The
/// service then continues with the messages that it has.
fn messages(
    first: Bytes,
    values: JsonStream,
    input: MessageIndex,
) -> impl Stream<Item = Result<Frame<Bytes>, Status>> {
    futures::stream::try_unfold((Some(first), values), move |(first, mut values)| async move {
        let message = match first {
            Some(first) => first,
            None => {
                let Some(value) = values.next().await? else { return Ok(None) };
                match decode(input, value, &Arc::clone(&values.permit)).await? {
                    Ok(message) => framed(&message)?,
                    Err(_) => return Ok(None),
                }
            }
        };
        Ok(Some((Frame::data(message), (None, values))))
    })
}

struct JsonLines {
    /// Answers that have arrived.
    unwritten: Option<Framed>,
    answers: Answers,
    output: MessageIndex,
    /// Answer of which only the beginning was sent.
    unfinished: Option<JsonEncoder<Framed>>,
    is_finished: bool,
    errors: GatewayErrors,
    _permit: Arc<CallPermit>,
}

impl JsonLines {
    fn stream(self) -> impl Stream<Item = Result<Frame<Bytes>, Status>> {
        futures::stream::try_unfold(self, |mut lines| async move {
            let piece = lines.next_chunk().await?;
            Ok(piece.map(|piece| (Frame::data(Bytes::from(piece)), lines)))
        })
    }

    async fn next_chunk(&mut self) -> Result<Option<String>, Status> {
        let mut piece = String::new();
        let mut writer = match self.unfinished.take() {
            Some(writer) => writer,
            None => {
                let answer = match self.unwritten.take() {
                    Some(answers) => Ok(Some(answers)),
                    None if self.is_finished => Ok(None),
                    None => self.answers.try_next().await,
                };
                match answer {
                    Ok(Some(answer)) => {
                        piece.push_str("{\"result\":");
                        first_message(self.output, answer)?
                    }
                    Ok(None) => return Ok(None),
                    Err(status) => {
                        self.is_finished = true;
                        return Ok(Some(errors::stream_json(&status, self.errors)));
                    }
                }
            }
        };
        match writer.write(&mut piece, CHUNK_BYTES).map_err(internal)? {
            true => {
                piece.push_str("}\n");
                self.unwritten = Some(writer.into_wire()).filter(Framed::has_remaining);
            }
            false => self.unfinished = Some(writer),
        }
        Ok(Some(piece))
    }
}
