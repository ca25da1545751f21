//! Encrypted backups.

use std::fs;

use crate::tls::tls_cluster::TlsCluster;

#[test]
fn an_encrypted_backup_hides_the_data_and_needs_its_passphrase() {
    let it = TlsCluster::with("-n 1 --tls");
    it.ok("put account 1234-5678");
    let write = |name: &str, text: &str| fs::write(it.tls().join(name), text).unwrap();
    write("unix", "correct hörse\n");
    write("windows", "\u{feff}correct hörse\r\n");
    write("wrong", "correct horse\n");
    write("empty", "\n");
    it.fails("snapshot save secret.snap --passphrase-file empty", "has no passphrase");
    it.ok("snapshot save plain.snap");
    it.ok("snapshot save secret.snap --passphrase-file unix");
    let shows_data = |name: &str| {
        fs::read(it.tls().join(name)).unwrap().windows(9).any(|bytes| bytes == b"1234-5678")
    };
    assert!(shows_data("plain.snap") && !shows_data("secret.snap"));

    for command in ["inspect secret.snap", "convert secret.snap db", "restore secret.snap --name b"]
    {
        it.fails(&format!("snapshot {command}"), "secret.snap is encrypted");
        it.fails(&format!("snapshot {command} --passphrase-file wrong"), "passphrase is wrong");
    }
    assert_eq!(it.ok("cluster list -o name"), "default\n");
    it.ok("snapshot inspect secret.snap --passphrase-file unix");
    it.ok("snapshot convert secret.snap db --passphrase-file unix");
    it.ok("snapshot restore secret.snap --name b -n 1 --tls --passphrase-file windows");
    assert_eq!(it.ok("get account --name b"), "1234-5678\n");
    assert_eq!(it.json("cluster status --name b")["tls"], "require");
}
