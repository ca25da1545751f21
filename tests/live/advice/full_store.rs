//! The remedy for an exhausted quota, for each kind of cluster and each way of reaching it.

use std::fs;

use super::clusters::{
    ETCD_TLS, by_name, external_etcd, start_behind_tunnel, start_with_tls, through_shell, with_only,
};
use super::following::{
    assert_accepts_puts, doctor, fill, finding, follow, follow_check, put_large,
};
use crate::support::cluster::hosts::free_address;
use crate::support::cluster::password;
use crate::support::suggestions::commands_in;
use crate::support::{Background, Caller, Kind, TestCluster, programs, wait_for, wait_until};

const ETCD_QUOTA: usize = 2_000_000;
const KVRAFT_QUOTA: usize = 1 << 20;

/// Command that prints the remedy.
#[derive(Clone, Copy)]
enum Source {
    Put,
    Status,
    Wait,
    Doctor,
}

const EVERY_SOURCE: [Source; 4] = [Source::Put, Source::Status, Source::Wait, Source::Doctor];

fn fill_and_cure(user: &Caller, sources: &[Source]) {
    for source in sources {
        let refusal = fill(user);
        wait_until("no alarm is raised", || user.run("alarm list").out.contains("nospace"));
        let with_remedy = |arguments| {
            wait_for(|| {
                let said = user.run(arguments).err;
                if said.contains("alarm disarm") { Ok(said) } else { Err(said) }
            })
        };
        match source {
            Source::Put => follow(user, &refusal),
            Source::Status => follow(user, &with_remedy("cluster status")),
            Source::Wait => follow(user, &with_remedy("cluster wait --timeout 1s")),
            Source::Doctor => {
                let check = wait_for(|| {
                    let (_, checks) = doctor(user);
                    let mut failed = checks.into_iter().filter(|it| it["verdict"] == "fail");
                    failed.find(|it| it["finding"].to_string().contains("NOSPACE")).ok_or("none")
                });
                follow_check(user, &check);
            }
        }
        assert_accepts_puts(user);
    }
}

fn start_with_small_quota(kind: Kind, nodes: u32) -> TestCluster {
    let builder = TestCluster::builder(kind, nodes);
    match kind {
        Kind::Etcd => builder.in_memory().quota(ETCD_QUOTA).start(),
        _ => builder.quota(KVRAFT_QUOTA).setting("storage.history = 'all'").start(),
    }
}

/// Enables authentication, and returns a caller whose options name root but not the password.
fn become_root(anonymous: &Caller) -> Caller {
    assert_eq!(anonymous.run_with("user add root", password("root").as_bytes()).code, 0);
    anonymous.ok("auth enable");
    anonymous.with_options("--user root").with_variable("KVRAFT_PASSWORD", password("root"))
}

crate::on_kinds!(of_a_named_cluster: local, byzantine = "slow", etcd = "needs etcd");
fn of_a_named_cluster(kind: Kind) {
    let cluster = start_with_small_quota(kind, if kind == Kind::Local { 1 } else { 3 });
    fill_and_cure(&by_name(&cluster), &EVERY_SOURCE);
}

#[test]
#[ignore = "slow"]
fn of_kvraft_at_its_own_socket() {
    let cluster = start_with_small_quota(Kind::Local, 3);
    let option = format!("--endpoints {}", cluster.address(1, "client"));
    assert!(option.contains("unix:"), "{option}");
    let user = with_only(&cluster, &option);
    fill_and_cure(&user, &[Source::Put, Source::Status]);
    assert_eq!(user.ok("defrag -o name").lines().count(), 1, "only the named node is meant");
}

#[test]
#[ignore = "slow"]
fn of_kvraft_with_tls_and_a_user() {
    let cluster = start_with_small_quota(Kind::Tls, 3);
    let endpoint = cluster.address(2, "grpc");
    let root = "default/tls/root";
    let options = format!(
        "--endpoints {endpoint} --cacert {root}/ca.crt --cert {root}/tls.crt --key {root}/tls.key"
    );
    fill_and_cure(&become_root(&with_only(&cluster, &options)), &EVERY_SOURCE);
}

#[test]
#[ignore = "slow"]
fn of_standalone_nodes() {
    let cluster = start_with_small_quota(Kind::Standalone, 3);
    fill_and_cure(&cluster.at(2), &EVERY_SOURCE);
    fill_and_cure(&through_shell(&cluster), &[Source::Status]);
    let user = cluster.with_variable("KVRAFT_ENDPOINTS", cluster.endpoint(3));
    fill_and_cure(&user, &[Source::Put, Source::Status]);
}

#[test]
#[ignore = "needs etcd"]
fn of_an_etcd_of_which_one_member_is_named() {
    // Small batches stand for a long history, whose compaction takes a while.
    let flags = "--compaction-batch-limit=2";
    let cluster = external_etcd(3).quota(ETCD_QUOTA).etcd_flags(flags).start();
    fill_and_cure(&cluster.at(2), &[Source::Put, Source::Status]);
}

#[test]
#[ignore = "needs etcd"]
fn of_etcd_with_tls_and_a_user() {
    let cluster = start_with_tls(external_etcd(3).quota(ETCD_QUOTA), "365d");
    fs::copy(cluster.file(&format!("{ETCD_TLS}/ca.crt")), cluster.file("my ca.crt")).unwrap();
    let anonymous = cluster.at(1).in_directory(cluster.path()).with_options("--cacert 'my ca.crt'");
    anonymous.ok("cluster wait --timeout 60s");
    fill_and_cure(&become_root(&anonymous), &EVERY_SOURCE);
}

#[test]
#[ignore = "needs etcd"]
fn of_an_etcd_whose_current_keys_fill_it() {
    let cluster = external_etcd(1).etcd("3.4").quota(ETCD_QUOTA).start();
    let user = cluster.at(1);
    let put = |number| user.run_with(&format!("put old/{number} -"), &[0; 300_000]);
    let refusal = (0..100).map(put).find(|ended| ended.code != 0).unwrap().err;
    assert!(refusal.contains("delete the keys that you do not need"), "{refusal}");
    assert!(refusal.contains("a defragmentation can damage etcd 3.4."), "{refusal}");
    user.ok("del old/ --prefix");
    follow(&user.in_directory(cluster.path()), &refusal);
    assert!(cluster.path().join("before-defrag.snap").exists());
    assert_accepts_puts(&user);
}

#[test]
#[ignore = "needs etcd"]
fn a_defragmentation_waits_for_a_compaction_by_another_client() {
    let flags = "--compaction-batch-limit=1";
    let cluster = external_etcd(3).quota(ETCD_QUOTA).etcd_flags(flags).start();
    let user = cluster.at(1);
    // etcd pauses after each batch, and comes to the large revisions only after these small ones.
    let small = "{\"key\":\"small\",\"value\":\"\"}\n".repeat(300);
    assert_eq!(user.run_with("import - --batch 1", small.as_bytes()).code, 0);
    fill(&user);
    let revision = &user.status()["nodes"][0]["report"]["revision"];
    let compact = format!("--endpoints {} compact {revision}", cluster.endpoint(1));
    assert!(user.tool("etcdctl", &compact).output().unwrap().status.success());
    assert_eq!(user.ok("defrag --cluster").matches(" done in ").count(), 3);
    for node in user.status()["nodes"].as_array().unwrap() {
        assert!(node["report"]["database_bytes"].as_u64().unwrap() < 500_000, "{node}");
    }
    user.ok("alarm disarm");
    assert_accepts_puts(&user);
}

#[test]
#[ignore = "needs etcd"]
fn members_behind_a_tunnel_get_commands_for_their_hosts() {
    let cluster = start_behind_tunnel(external_etcd(3).quota(ETCD_QUOTA));
    let user = cluster.at(1);
    let refusal = fill(&user);
    assert!(user.run("defrag --cluster").err.contains("2 of 3 nodes were not defragmented"));
    assert!(user.run("defrag").err.contains("the cluster has 3 members"));

    // On its own host, the address that each member advertises is its own.
    for command in commands_in(&refusal) {
        let host = command.split_once("# on the host of m").map(|(_, rest)| &rest[..1]);
        let own = cluster.endpoint(host.map_or(1, |number| number.parse().unwrap()));
        let ended = user.shell(&command.replace(&cluster.endpoint(1), &own));
        assert_eq!(ended.code, 0, "{command}: {}", ended.err);
    }
    assert_accepts_puts(&user);
}

#[test]
#[ignore = "needs etcd"]
fn through_a_proxy_the_remedy_asks_for_a_member() {
    let cluster = external_etcd(3).quota(ETCD_QUOTA).start();
    let address = free_address();
    let mut proxy = cluster.prepare(programs::in_own_session(programs::etcd()));
    proxy.args(["grpc-proxy", "start", "--endpoints", &cluster.endpoints().join(",")]);
    proxy.args(["--listen-addr", &address, "--advertise-client-url", &address]);
    let _proxy = Background::start(proxy);
    let user = with_only(&cluster, &format!("--endpoints {address}"));
    let refusal = fill(&user);
    assert!(refusal.contains("with one of the members in --endpoints"), "{refusal}");
    assert!(!refusal.contains("disarm"), "{refusal}");
    assert_eq!(user.run("defrag --cluster").code, 2);

    let direct = cluster.at(1);
    follow(&direct, &put_large(&direct).err);
    assert_accepts_puts(&user);
}

#[test]
#[ignore = "needs etcd"]
fn a_learner_must_be_promoted_first() {
    let cluster = external_etcd(1).quota(ETCD_QUOTA).start().with_learner();
    let user = cluster.at(1);
    let refusal = fill(&user);
    assert!(refusal.contains("first promote or remove learner"), "{refusal}");
    user.eventually_ok("member promote learner");
    follow(&user, &refusal);
    assert_accepts_puts(&user);
}

#[test]
#[ignore = "needs etcd"]
fn an_etcd_over_its_quota_is_not_ready_before_any_alarm() {
    let cluster = TestCluster::builder(Kind::Etcd, 1).in_memory().quota(9_000_000).start();
    let user = by_name(&cluster);
    (0..25).for_each(|_| assert_eq!(put_large(&user,).code, 0));
    user.ok("cluster down");
    user.shell("sed -i s/=9000000/=2000000/ $KVRAFT_HOME/default/etcd.toml");
    user.ok("cluster up");

    let remote = cluster.at(1);
    for observer in [&user, &remote] {
        wait_until("it is ready", || observer.status()["problems"][0]["kind"] == "over-quota");
        assert_eq!(observer.status()["health"], "not-ready");
    }
    finding(&remote, "quota", "fail");
    let remedy = user.run("cluster status").err;
    assert!(user.run("put key value").err.contains("space exceeded"));
    let too_early = user.run("alarm disarm").err;
    assert!(too_early.contains("the alarm will return"), "{too_early}");

    follow(&user, &remedy);
    assert_accepts_puts(&user);
    finding(&remote, "quota", "ok");
}
