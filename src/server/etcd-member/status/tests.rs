//! Observation of an etcd that is slow to report its metrics.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::task::LocalSet;

use super::Observation;

#[tokio::test]
async fn a_slow_scrape_continues_while_the_earlier_metrics_are_used() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let mut seen = Observation::default();
    seen.metrics.keys = 1;
    let scrapes = async {
        seen.scrape(address).await;
        assert_eq!(seen.metrics.keys, 1);

        // Only this first request ever gets an answer.
        let (mut etcd, _) = listener.accept().await.unwrap();
        assert_ne!(etcd.read(&mut [0; 1024]).await.unwrap(), 0);
        let page = "etcd_debugging_mvcc_keys_total 2\n";
        let answer = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{page}", page.len());
        etcd.write_all(answer.as_bytes()).await.unwrap();
        while seen.scraping.is_some() {
            tokio::task::yield_now().await;
            seen.scrape(address).await;
        }
        assert_eq!(seen.metrics.keys, 2);
    };
    LocalSet::new().run_until(scrapes).await;
}
