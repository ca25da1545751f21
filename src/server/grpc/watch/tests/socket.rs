//! Watch stream over a socket, in real time.

use std::rc::Rc;
use std::time::Duration;

use futures::StreamExt;
use http::uri::PathAndQuery;
use tokio::net::TcpListener;
use tokio::task::LocalSet;
use tonic::client::Grpc;
use tonic::transport::Endpoint;
use tonic_prost::ProstCodec;

use super::super::hub::{Hub, HubOptions};
use super::TestStore;
use super::stream::key;
use crate::server::{GrpcLimits, Server};
use crate::{CallMetrics, MetricsPage, stub_backend};
use kvraft_schema::pb::etcdserverpb as pb;
use kvraft_schema::pb::etcdserverpb::watch_request::RequestUnion;

const TIMEOUT: Duration = Duration::from_secs(20);

fn no_metrics() -> MetricsPage {
    Rc::new(|| http::Response::new(http_body_util::Full::default()))
}

#[test]
fn progress_notifications_continue_after_the_client_half_closes() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    LocalSet::new().block_on(&runtime, async {
        let store = TestStore::new();
        let options = HubOptions { progress: Duration::from_millis(20), ..HubOptions::default() };
        let hub = Rc::new(Hub::new(store.clone(), options));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let server = Rc::new(Server::new(
            GrpcLimits::default(),
            kvraft_net::memory_budget::MemoryBudget::new(1 << 30),
            stub_backend::node(Some(&hub)),
            no_metrics(),
            Rc::new(CallMetrics::new()),
        ));
        let server = tokio::task::spawn_local(server.serve(listener));
        let running = tokio::task::spawn_local(hub.clone().run());
        let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
        let mut grpc = Grpc::new(endpoint.connect().await.unwrap());
        grpc.ready().await.unwrap();
        let create = pb::WatchCreateRequest { progress_notify: true, ..key(1) };
        let create = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        // The client's half of the stream ends after this request.
        let requests = futures::stream::iter([create]);
        let path = PathAndQuery::from_static("/etcdserverpb.Watch/Watch");
        let codec = ProstCodec::<pb::WatchRequest, pb::WatchResponse>::default();
        let answers = grpc.streaming(tonic::Request::new(requests), path, codec).await;
        let mut answers = answers.unwrap().into_inner();
        let mut next = async || {
            let next = tokio::time::timeout(TIMEOUT, answers.next()).await;
            next.expect("no message arrived").expect("the stream ended").unwrap()
        };
        assert!(next().await.created);
        for _ in 0..3 {
            let message = next().await;
            assert_eq!((message.watch_id, message.events.len()), (0, 0));
            assert_eq!(message.header.unwrap().revision, 1);
        }
        store.put(1, 1);
        hub.notice_changes();
        let mut received = next().await;
        while received.events.is_empty() {
            received = next().await;
        }
        assert_eq!(received.events[0].kv.as_ref().unwrap().mod_revision, 2);
        assert_eq!(hub.figures().feeds, 1);
        drop(answers);
        let gone = async {
            while hub.figures().feeds > 0 {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(TIMEOUT, gone).await.expect("the watch was not removed");
        assert_eq!(hub.figures().watches, 0);
        server.abort();
        running.abort();
    });
}
