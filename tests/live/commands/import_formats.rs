//! `kvctl import` of other tools' exports, and of input without a record.

use crate::etcd::reference::etcdctl;
use crate::support::{Kind, TestCluster, decode_output};

const CONSUL: &str = r#"[
	{
		"key": "app/",
		"flags": 0,
		"value": ""
	},
	{
		"key": "app/greeting",
		"flags": 42,
		"value": "aGk="
	}
]
"#;

#[test]
fn an_export_of_consul_is_loaded_as_far_as_it_goes() {
    let cluster = TestCluster::local(1);
    let whole = cluster.run_with("import -", CONSUL.as_bytes());
    assert!(whole.code == 0 && whole.err.contains("flags of Consul: 1"), "{}", whole.err);
    assert_eq!(cluster.ok("get app/greeting"), "hi\n");

    let skip = ["import", "-", "--on-error", "skip", "--prefix", "cut/"];
    let cut = cluster.run_with(&skip, &CONSUL.as_bytes()[..CONSUL.len() - 10]);
    assert!(cut.code == 1 && cut.err.contains("cut off after record 1"), "{}", cut.err);
    assert_eq!(cluster.ok("scan -o name"), "app/\napp/greeting\ncut/app/\n");
}

#[test]
fn an_import_that_skips_every_record_fails() {
    let cluster = TestCluster::local(1);
    let skip = ["import", "-", "--on-error", "skip", "-o", "json"];
    let ended = cluster.run_with(&skip, b"key,value\na,1\n");
    assert!(ended.code == 1 && ended.err.contains("nothing was loaded"), "{}", ended.err);
    assert!(ended.out.contains("\"complete\": false"), "{}", ended.out);
    assert_eq!(cluster.run_with(&skip, b"\n").code, 0, "an empty export is no error");
}

#[test]
#[ignore = "needs etcd"]
fn the_output_of_etcdctl_is_loaded_unless_it_has_only_keys() {
    let source = TestCluster::start(Kind::Etcd, 1);
    let status = source.json("cluster status");
    let run = |line: &str| {
        let mut command = etcdctl(status["nodes"][0]["grpc"].as_str().unwrap());
        command.args(["--dial-timeout=60s", "--command-timeout=60s"]).args(line.split(' '));
        let ended = decode_output(command.output().unwrap());
        assert_eq!(ended.code, 0, "{line}: {}", ended.err);
        ended.out
    };
    source.ok(&["put", "k/a-empty", ""]);
    assert_eq!(source.run_with("put k/binary -", b"\0\xff\n").code, 0);
    let granted = run("lease grant 600");
    run(&format!("put k/leased 1 --lease {}", granted.split(' ').nth(1).unwrap()));

    let cluster = TestCluster::local(1);
    let import = |options: &str| {
        cluster.run_with("import -", run(&format!("get k/ -w json {options}")).as_bytes())
    };
    let limited = import("--prefix --limit 2");
    assert!(limited.code == 0 && limited.err.contains("--limit"), "{}", limited.err);
    let whole = import("--prefix");
    assert!(whole.code == 0 && whole.err.contains("never expire: 1"), "{}", whole.err);
    let keys = import("--prefix --keys-only");
    assert!(keys.code == 1 && keys.err.contains("--keys-only"), "{}", keys.err);
    assert_eq!(cluster.ok("export"), source.ok("export"));
}
