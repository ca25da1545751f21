use kvraft::testing::{Cluster, TestError};

fn main() -> Result<(), TestError> {
    let cluster = Cluster::start(3)?;
    cluster.put("greeting", "hello")?;
    let killed = cluster.kill_leader()?;
    assert_eq!(cluster.get("greeting")?.unwrap(), "hello");
    println!("the value survived the loss of node {killed}");
    cluster.down().map(drop)
}
