use super::*;

#[test]
fn leases_are_off_unless_their_bound_is_declared() {
    let mut node = node_config();
    assert_eq!(options(&node, &Limits::DEFAULT).consensus.lease, None);
    node.lease_clock_error_millis = Some(7);
    let lease = Lease { clock_error: Duration::from_millis(7) };
    assert_eq!(options(&node, &Limits::DEFAULT).consensus.lease, Some(lease));
}

fn node_config() -> NodeConfig {
    let text = "cluster_name = \"x\"\ncluster = 9\nnode = 2\ndirectory = \"/d\"\n\
                peer = \"unix:/d/peer\"\nclient = \"unix:/d/client\"\n\
                control = \"unix:/d/control\"\nhttp = \"127.0.0.1:1\"\n";
    toml::from_str(text).unwrap()
}
