//! Facts that a member shows at its client port outside etcd's API: its metrics and its
//! certificate. Neither needs a user or a quorum.

mod sample;

use std::io;
use std::time::Duration;

use tokio::time::timeout;

use kvraft_net::http_client::{Request, StatusCode, connect};
use kvraft_net::tls::{CertificateInfo, Credentials, Protocol};
pub use sample::Sample;

/// Time limit for a connection with its request.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of a page of metrics. With all histograms, etcd's has about 300 KiB.
const MAX_PAGE_BYTES: usize = 16 << 20;

/// Reason why a member's metrics or certificate are unknown.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ScrapeError {
    #[error("no answer in time")]
    Timeout,
    #[error("{0}")]
    Connection(String),
    #[error("GET /metrics has the status {0}")]
    Status(StatusCode),
    #[error("the proxy shows those of another member")]
    Hidden,
}

fn connection_error(error: impl ToString) -> ScrapeError {
    ScrapeError::Connection(error.to_string())
}

/// Page of metrics in Prometheus's text format.
#[derive(Clone, Debug)]
pub struct Metrics(String);

impl Metrics {
    pub fn new(page: String) -> Metrics {
        Metrics(page)
    }

    /// Reads the page of the member at `endpoint` (`host:port`).
    pub async fn fetch(endpoint: &str, tls: Option<&Credentials>) -> Result<Metrics, ScrapeError> {
        let exchange = async {
            let request = Request { tls, ..Request::get(endpoint, "/metrics") };
            let response = request.send().await.map_err(connection_error)?;
            if response.status != StatusCode::OK {
                return Err(ScrapeError::Status(response.status));
            }
            let page = response.body(MAX_PAGE_BYTES).await.map_err(connection_error)?;
            Ok(Metrics(String::from_utf8_lossy(&page).into_owned()))
        };
        timeout(TIMEOUT, exchange).await.unwrap_or(Err(ScrapeError::Timeout))
    }

    /// Returns the sample of each series of a metric.
    fn series<'a>(&'a self, name: &'a str) -> impl Iterator<Item = Sample<'a>> {
        let lines = self.0.lines().filter(move |line| line.starts_with(name));
        lines.filter_map(Sample::parse).filter(move |sample| sample.name == name)
    }

    /// Returns the value of a metric that has one series.
    pub fn value(&self, name: &str) -> Option<f64> {
        self.series(name).next().map(|sample| sample.value)
    }

    /// Returns a label of a metric that has one series.
    pub fn label<'a>(&'a self, name: &'a str, label: &str) -> Option<&'a str> {
        self.series(name).find_map(|sample| sample.label(label))
    }

    /// Returns the ID of the member whose page this is.
    pub fn member_id(&self) -> Option<u64> {
        u64::from_str_radix(self.label("etcd_server_id", "server_id")?, 16).ok()
    }

    /// True if the member has a connection to the peer `id`.
    pub fn is_connected_to(&self, id: u64) -> bool {
        let remote = format!("{id:x}");
        let mut peers = self.series("etcd_network_active_peers");
        peers.any(|sample| sample.label("Remote") == Some(&remote) && sample.value > 0.0)
    }

    /// Returns each upper bound of a histogram in seconds, with the observations up to it.
    pub fn buckets(&self, histogram: &str) -> Vec<(f64, u64)> {
        let name = format!("{histogram}_bucket");
        let bucket = |it: Sample<'_>| Some((it.label("le")?.parse().ok()?, it.value as u64));
        self.series(&name).filter_map(bucket).collect()
    }
}

/// Returns the certificate that the member at `endpoint` (`host:port`) presents to its clients.
pub async fn certificate(
    endpoint: &str,
    tls: &Credentials,
) -> Result<CertificateInfo, ScrapeError> {
    let handshake = async {
        let (host, socket) = connect(endpoint).await?;
        let presented = tls.connect(socket, host, Protocol::Grpc).await?.remote();
        presented.map(|it| it.info.clone()).ok_or_else(|| io::Error::other("it has no certificate"))
    };
    timeout(TIMEOUT, handshake).await.map_err(|_| ScrapeError::Timeout)?.map_err(connection_error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_gives_values_labels_and_the_buckets_of_a_histogram() {
        let page = "# HELP size Bytes.\nsize_in_use 1\nsize 2.147483648e+09\n\
                    etcd_server_id{other_server_id=\"1\",server_id=\"ff\"} 1\n\
                    sync_bucket{le=\"0.064\"} 5\nsync_bucket{le=\"0.128\"} 7\n\
                    sync_bucket{le=\"+Inf\"} 10\nsync_count 10\n";
        let metrics = Metrics::new(page.to_owned());
        assert_eq!(metrics.value("size"), Some(2_147_483_648.0));
        assert_eq!(metrics.value("siz"), None);
        assert_eq!(metrics.member_id(), Some(255));
        assert_eq!(metrics.buckets("sync"), [(0.064, 5), (0.128, 7), (f64::INFINITY, 10)]);
    }
}
