//! The token for `/metrics`.

use std::fs;

use crate::support::prometheus::Prometheus;
use crate::support::wait::wait_until;
use crate::tls::tls_cluster::{TlsCluster, as_holder};
use crate::users::user_cluster::UserCluster;

const TOKEN: &str = "0123456789abcdef";

#[test]
#[ignore = "needs curl"]
fn every_port_requires_the_token_and_prometheus_sends_it() {
    let it = UserCluster::new(TlsCluster::of(1));
    let file = it.tls().join("metrics.token");
    let setting = format!("metrics_token_file = {file:?}");
    it.edit_settings(&[("# metrics_token_file = \"/path/to/token\"", &setting)]);
    it.fails("cluster up", "metrics.token: cannot read the token");
    for unusable in ["", "short", "long enough, but with spaces"] {
        fs::write(&file, unusable).unwrap();
        it.fails("cluster up", "metrics.token: a token must have 16 to 4096 ASCII characters");
    }
    let as_on_windows = format!("\u{feff}{TOKEN}\r\n");
    fs::write(&file, as_on_windows.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>())
        .unwrap();
    it.ok("cluster up");

    let supervisor = it.json("cluster status")["http_address"].as_str().unwrap().to_owned();
    for address in [it.address(1, "http"), it.address(1, "grpc"), supervisor] {
        let status = |options: &str, path: &str| {
            let holder = as_holder("root");
            it.curl(&format!(
                "{holder} {options} -o /dev/null -w %{{http_code}} https://{address}{path}"
            ))
        };
        let with = |token: &str| status(&format!("--oauth2-bearer {token}"), "/metrics");
        assert_eq!([status("", "/metrics"), status("", "/metrics?a=b")], ["401"; 2], "{address}");
        assert_eq!([with(&TOKEN[1..]), with(&it.token("root"))], ["401"; 2], "{address}");
        assert_eq!([with(TOKEN), status("", "/health")], ["200"; 2], "{address}");
    }
    it.ok("ops up --no-grafana");
    let prometheus = Prometheus::of_cluster(&it.home);
    wait_until("Prometheus cannot read the metrics", || prometheus.healthy().len() == 2);
}
