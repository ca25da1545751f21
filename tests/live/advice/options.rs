//! A suggested command has the options of the user's own call, and no password.

use super::user::User;
use crate::support::TestCluster;
use crate::support::suggestions::commands_in;

#[test]
fn a_hint_selects_the_cluster_of_the_call_whatever_the_environment_says() {
    let cluster = TestCluster::local(1);
    cluster.ok("cluster down");
    let user = User::new(&cluster, "--name default").with_profile("export KVRAFT_NAME=other");
    user.follow(&user.run("get key").err);
    user.insist("put key value");
    assert_eq!(cluster.ok("cluster list -o name"), "default\n");
}

#[test]
fn no_hint_repeats_a_password() {
    let cluster = TestCluster::local(1);
    cluster.enable_users();
    for (profile, options, arguments) in [
        ("", "--user alice:wonderland", "put forbidden value"),
        ("", "--user=alice:wonderland-old", "get app/key"),
        ("export KVRAFT_PASSWORD=wonderland", "--user alice:wonderland", "get app/key"),
        ("export KVRAFT_USER=alice:wonderland", "", "put forbidden value"),
    ] {
        let said = User::new(&cluster, options).with_profile(profile).run(arguments).err;
        let commands = commands_in(&said);
        assert!(!commands.is_empty() && !said.contains("wonderland"), "{options}: {said}");
    }
    let alice =
        User::new(&cluster, "--user alice").with_profile("export KVRAFT_PASSWORD=wonderland");
    alice.follow(&alice.run("put forbidden value").err);
}

#[test]
fn a_prefix_with_a_star_gets_a_hint_that_finds_the_keys() {
    let cluster = TestCluster::local(1);
    let user = User::new(&cluster, "");
    user.insist("put 'my user:1' value");
    let said = user.run("scan 'my user:*'").err;
    assert!(user.shell(commands_in(&said)[0]).out.contains("my user:1"), "{said}");
}
