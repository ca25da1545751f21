//! The remedy for an exhausted quota, for each kind of cluster and each way of reaching it.

use std::fs;

use super::own_etcd::OwnEtcd;
use super::standalone_hosts::StandaloneHosts;
use super::user::User;
use crate::etcd::reference::in_memory;
use crate::support::Home;
use crate::support::suggestions::commands_in;
use crate::support::wait::{wait_for, wait_until};

const ETCD_QUOTA: &str = "--quota-backend-bytes=2000000";
const KVRAFT_SETTINGS: &str = "quota = \"1MiB\"\nhistory = \"all\"\n";

/// Command that prints the remedy.
#[derive(Clone, Copy)]
enum Source {
    Put,
    Status,
    Wait,
    Doctor,
}

const EVERY_SOURCE: [Source; 4] = [Source::Put, Source::Status, Source::Wait, Source::Doctor];

fn fill_and_cure(user: &User<'_>, sources: &[Source]) {
    for source in sources {
        let refusal = user.fill();
        wait_until("no alarm is raised", || user.run("alarm list").out.contains("nospace"));
        let with_remedy = |arguments| {
            wait_for(|| {
                let said = user.run(arguments).err;
                if said.contains("alarm disarm") { Ok(said) } else { Err(said) }
            })
        };
        match source {
            Source::Put => user.follow(&refusal),
            Source::Status => user.follow(&with_remedy("cluster status")),
            Source::Wait => user.follow(&with_remedy("cluster wait --timeout 1s")),
            Source::Doctor => {
                let check = wait_for(|| {
                    let (_, checks) = user.doctor();
                    let mut failed = checks.into_iter().filter(|it| it["verdict"] == "fail");
                    failed.find(|it| it["finding"].to_string().contains("NOSPACE")).ok_or("none")
                });
                user.follow_check(&check);
            }
        }
        user.assert_accepts_puts();
    }
}

/// Starts the cluster `full`, beside which no default cluster exists.
fn local_kvraft(options: &str) -> Home {
    let home = Home::new();
    let user = User::new(&home, "--name full");
    user.ok(&format!("cluster up {options}"));
    user.ok("cluster down");
    let file = home.path().join("full/cluster.toml");
    let text = fs::read_to_string(&file).unwrap();
    let name = |line: &str| line.split(" = ").next().map(str::to_owned);
    let setting = |old| KVRAFT_SETTINGS.lines().find(|new| name(new) == name(old)).unwrap_or(old);
    fs::write(&file, Vec::from_iter(text.lines().map(setting)).join("\n")).unwrap();
    user.ok("cluster up");
    home
}

#[test]
fn of_a_named_kvraft() {
    fill_and_cure(&User::new(&local_kvraft("-n 1"), "--name full"), &EVERY_SOURCE);
}

#[test]
#[ignore = "slow"]
fn of_a_byzantine_kvraft() {
    fill_and_cure(&User::new(&local_kvraft("--consensus bft"), "--name full"), &EVERY_SOURCE);
}

#[test]
#[ignore = "slow"]
fn of_kvraft_at_its_own_socket() {
    let home = local_kvraft("-n 3");
    let status = User::new(&home, "--name full").status();
    let option = format!("--endpoints {}", status["nodes"][0]["client"]);
    assert!(option.contains("unix:"), "{option}");
    let user = User::new(&home, &option);
    fill_and_cure(&user, &[Source::Put, Source::Status]);
    assert_eq!(user.ok("defrag -o name").lines().count(), 1, "only the named node is meant");
}

#[test]
#[ignore = "slow"]
fn of_kvraft_with_tls_and_a_user() {
    let home = local_kvraft("-n 3 --tls");
    let owner = User::new(&home, "--name full");
    assert_eq!(owner.shell("echo s3cret | kvctl --name full user add root").code, 0);
    owner.ok("auth enable");
    let endpoint = owner.status()["nodes"][1]["grpc"].clone();
    let options = format!(
        "--endpoints {endpoint} --cacert full/tls/root/ca.crt --cert full/tls/root/tls.crt \
         --key full/tls/root/tls.key --user root"
    );
    let user = User::new(&home, &options).with_profile("export KVRAFT_PASSWORD=s3cret");
    fill_and_cure(&user, &EVERY_SOURCE);
}

#[test]
#[ignore = "slow"]
fn of_standalone_nodes() {
    let hosts = StandaloneHosts::start(3, KVRAFT_SETTINGS, &[]);
    fill_and_cure(&User::new(&hosts.home, &hosts.option(2)), &EVERY_SOURCE);
    let through_shell = format!("{} {}", hosts.option(1), hosts.exec_option());
    fill_and_cure(&User::new(&hosts.home, &through_shell), &[Source::Status]);
    let variable = format!("export KVRAFT_ENDPOINTS={}", hosts.endpoint(3));
    let user = User::new(&hosts.home, "").with_profile(&variable);
    fill_and_cure(&user, &[Source::Put, Source::Status]);
}

fn local_etcd(nodes: u32, quota: &str) -> Home {
    let home = Home::within(in_memory("advice-"));
    let up =
        format!("cluster up -n {nodes} --engine etcd --binary ${{ETCD:-etcd}} --etcd-flag={quota}");
    User::new(&home, "--name full").ok(&up);
    home
}

#[test]
#[ignore = "needs etcd"]
fn of_a_local_etcd() {
    fill_and_cure(&User::new(&local_etcd(3, ETCD_QUOTA), "--name full"), &EVERY_SOURCE);
}

#[test]
#[ignore = "needs etcd"]
fn of_an_etcd_of_which_one_member_is_named() {
    // Small batches stand for a long history, whose compaction takes a while.
    let flags = format!("{ETCD_QUOTA} --experimental-compaction-batch-limit=2");
    let etcd = OwnEtcd::ready("ETCD", 3, &flags);
    fill_and_cure(&User::new(&etcd.home, &etcd.option(2)), &[Source::Put, Source::Status]);
}

#[test]
#[ignore = "needs etcd"]
fn of_the_newest_etcd_with_tls_and_a_user() {
    let tls = "pki/tls/127.0.0.1";
    let flags = format!("{ETCD_QUOTA} --cert-file {tls}/tls.crt --key-file {tls}/tls.key");
    let mut etcd = OwnEtcd::new("NEWEST_ETCD", 3, &flags);
    User::new(&etcd.home, "").ok("certs hosts 127.0.0.1 --dir pki");
    etcd.start_all();
    let options = format!("{} --cacert 'my ca.crt'", etcd.option(1));
    let anonymous = User::new(&etcd.home, &options);
    anonymous.shell(&format!("cp {tls}/ca.crt 'my ca.crt'"));
    anonymous.ok("cluster wait --timeout 60s");
    assert_eq!(anonymous.shell(&format!("echo s3cret | kvctl {options} user add root")).code, 0);
    anonymous.ok("auth enable");
    let root = User::new(&etcd.home, &format!("{options} --user root"));
    fill_and_cure(&root.with_profile("export KVRAFT_PASSWORD=s3cret"), &EVERY_SOURCE);
}

#[test]
#[ignore = "needs etcd"]
fn of_an_etcd_whose_current_keys_fill_it() {
    let etcd = OwnEtcd::ready("ETCD", 1, ETCD_QUOTA);
    let user = User::new(&etcd.home, &etcd.option(1));
    let put = format!("head -c 300000 /dev/zero | kvctl {} put old/$((i++)) -", etcd.option(1));
    let refusal = user.shell(&format!("while {put}; do :; done")).err;
    assert!(refusal.contains("delete the keys that you do not need"), "{refusal}");
    assert!(refusal.contains("a defragmentation can damage etcd 3.4."), "{refusal}");
    user.ok("del old/ --prefix");
    user.follow(&refusal);
    user.assert_accepts_puts();
}

#[test]
#[ignore = "needs etcd"]
fn a_defragmentation_waits_for_a_compaction_by_another_client() {
    let flags = format!("{ETCD_QUOTA} --experimental-compaction-batch-limit=1");
    let etcd = OwnEtcd::ready("ETCD", 3, &flags);
    let user = User::new(&etcd.home, &etcd.option(1));
    let options = etcd.option(1);
    // etcd pauses after each batch, and comes to the large revisions only after these small ones.
    let small = r#"yes '{"key":"small","value":""}' | head -n 300"#;
    assert_eq!(user.shell(&format!("{small} | kvctl {options} import -")).code, 0);
    user.fill();
    let revision = &user.status()["nodes"][0]["report"]["revision"];
    let steps = format!(
        "${{ETCDCTL:-etcdctl}} {options} compact {revision} && kvctl {options} defrag --cluster"
    );
    assert_eq!(user.shell(&steps).out.matches(" done in ").count(), 3);
    for node in user.status()["nodes"].as_array().unwrap() {
        assert!(node["report"]["database_bytes"].as_u64().unwrap() < 500_000, "{node}");
    }
    user.ok("alarm disarm");
    user.assert_accepts_puts();
}

#[test]
#[ignore = "needs etcd"]
fn members_behind_a_tunnel_get_commands_for_their_hosts() {
    let mut etcd = OwnEtcd::new("ETCD", 3, ETCD_QUOTA);
    etcd.advertise_first_only();
    etcd.start_all();
    etcd.wait_for_reads();
    let user = User::new(&etcd.home, &etcd.option(1));
    let refusal = user.fill();
    assert!(user.run("defrag --cluster").err.contains("2 of 3 nodes were not defragmented"));
    assert!(user.run("defrag").err.contains("the cluster has 3 members"));

    // On its own host, the address that each member advertises is its own.
    for command in commands_in(&refusal) {
        let host = command.split_once("# on the host of m").map(|(_, rest)| &rest[..1]);
        let own = &etcd.clients[host.map_or(0, |number| number.parse::<usize>().unwrap() - 1)];
        let ended = user.shell(&command.replace(&etcd.clients[0], own));
        assert_eq!(ended.code, 0, "{command}: {}", ended.err);
    }
    user.assert_accepts_puts();
}

#[test]
#[ignore = "needs etcd"]
fn through_a_proxy_the_remedy_asks_for_a_member() {
    let etcd = OwnEtcd::ready("NEWEST_ETCD", 3, ETCD_QUOTA);
    let (_proxy, address) = etcd.start_proxy();
    let user = User::new(&etcd.home, &format!("--endpoints {address}"));
    let refusal = user.fill();
    assert!(refusal.contains("with one of the members in --endpoints"), "{refusal}");
    assert!(!refusal.contains("disarm"), "{refusal}");
    assert_eq!(user.run("defrag --cluster").code, 2);

    let direct = User::new(&etcd.home, &etcd.option(1));
    direct.follow(&direct.put_large().err);
    user.assert_accepts_puts();
}

#[test]
#[ignore = "needs etcd"]
fn a_learner_must_be_promoted_first() {
    let etcd = OwnEtcd::ready("ETCD", 1, ETCD_QUOTA);
    let _learner = etcd.add_learner(ETCD_QUOTA);
    let user = User::new(&etcd.home, &etcd.option(1));
    let refusal = user.fill();
    assert!(refusal.contains("first promote or remove extra"), "{refusal}");
    user.insist("member promote extra");
    user.follow(&refusal);
    user.assert_accepts_puts();
}

#[test]
#[ignore = "needs etcd"]
fn an_etcd_over_its_quota_is_not_ready_before_any_alarm() {
    let home = local_etcd(1, "--quota-backend-bytes=9000000");
    let user = User::new(&home, "--name full");
    (0..25).for_each(|_| assert_eq!(user.put_large().code, 0));
    user.ok("cluster down");
    user.shell("sed -i s/=9000000/=2000000/ full/etcd.toml");
    user.ok("cluster up");

    let remote = User::new(&home, &format!("--endpoints {}", user.ok("env -o name").trim()));
    for observer in [&user, &remote] {
        wait_until("it is ready", || observer.status()["problems"][0]["kind"] == "over-quota");
        assert_eq!(observer.status()["health"], "not-ready");
    }
    remote.finding("quota", "fail");
    let remedy = user.run("cluster status").err;
    assert!(user.run("put key value").err.contains("space exceeded"));
    let too_early = user.run("alarm disarm").err;
    assert!(too_early.contains("the alarm will return"), "{too_early}");

    user.follow(&remedy);
    user.assert_accepts_puts();
    remote.finding("quota", "ok");
}
