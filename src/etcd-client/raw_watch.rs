//! One watch stream with its messages as the server sent them, for a checker.

use futures::channel::mpsc;
use futures::{StreamExt, stream};
use tonic::Streaming;

use super::error::describe;
use super::tap::TappedCall;
use super::watch::WATCH;
use super::{Client, pb};
use pb::watch_request::RequestUnion;

const PROGRESS: RequestUnion = RequestUnion::ProgressRequest(pb::WatchProgressRequest {});

/// Stream that never reconnects, and stays open while its member has no leader.
#[derive(Debug)]
pub struct RawWatch {
    answers: Streaming<pb::WatchResponse>,
    requests: mpsc::Sender<RequestUnion>,
    tapped: TappedCall,
}

impl RawWatch {
    /// Makes one attempt. With `asks_progress`, a progress request follows `create` directly.
    pub async fn open(
        client: &Client,
        create: pb::WatchCreateRequest,
        asks_progress: bool,
    ) -> Result<RawWatch, String> {
        let (requests, later) = mpsc::channel(1);
        let target = client.responsive_endpoint().await;
        let request = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let tapped = TappedCall::begin(client, &target, WATCH.path, &request);
        let first = [request.request_union, asks_progress.then_some(PROGRESS)];
        let all = stream::iter(first.into_iter().flatten()).chain(later);
        let all = all.map(|it| pb::WatchRequest { request_union: Some(it) });
        let answers = client.stream(&target, WATCH.with_leader(false), all).await;
        let answers = answers.inspect_err(|status| tapped.failure(status));
        Ok(RawWatch { answers: answers.map_err(|status| describe(&status))?, requests, tapped })
    }

    pub fn ask_progress(&mut self) {
        // If the channel is full, an earlier request is still waiting.
        let _ = self.requests.try_send(PROGRESS);
    }

    /// Returns the next message, or the reason why the watch has ended. Dropping the future loses
    /// nothing.
    pub async fn next(&mut self) -> Result<pb::WatchResponse, String> {
        let message = self.answers.message().await;
        self.tapped.streamed(&message);
        match message.map_err(|status| describe(&status))? {
            None => Err("the server ended the stream".to_owned()),
            Some(it) if it.compact_revision != 0 => {
                Err(format!("compacted at revision {}", it.compact_revision))
            }
            Some(it) if it.canceled => Err(format!("canceled: {}", it.cancel_reason)),
            Some(it) => Ok(it),
        }
    }
}
