//! Snapshots that arrive compressed or in an archive. gzip, tar and Python make the files.

use std::fs;
use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::Value;

use crate::support::{CommandOutput, Home};

const ETCD_SNAPSHOT: &[u8] = include_bytes!("../../data/etcd-3.5.30.db");
const KVRAFT_SNAPSHOT: &[u8] = include_bytes!("../../released/808c060/saved.snap");

/// Creates a home that has the snapshots `etcd.db` and `kvraft.snap`, and the file `README`.
fn home_with_snapshots() -> Home {
    let home = Home::new();
    fs::write(home.path().join("etcd.db"), ETCD_SNAPSHOT).unwrap();
    fs::write(home.path().join("kvraft.snap"), KVRAFT_SNAPSHOT).unwrap();
    fs::write(home.path().join("README"), "a nightly backup\n").unwrap();
    home.add_tool("zip", r#"exec python3 -m zipfile -c "$@""#);
    home
}

/// Runs a script in the home's directory, and checks its exit code.
#[track_caller]
fn exits_with(home: &Home, code: i32, script: &str) -> CommandOutput {
    let ended = home.shell(&format!("set -e; {script}"));
    assert_eq!(ended.code, code, "{script}: {}", ended.err);
    ended
}

/// Returns the description of a snapshot, without the name of its file.
fn inspect(home: &Home, arguments: &str) -> Value {
    let output = exits_with(home, 0, &format!("kvctl snapshot inspect -o json {arguments}"));
    let mut facts: Value = serde_json::from_str(&output.out).unwrap();
    facts["file"].take();
    facts["modified_millis"].take();
    facts
}

/// Checks that the file `packed`, which `script` creates, is refused for this reason.
#[track_caller]
fn assert_refused(home: &Home, script: &str, reason: &str) {
    exits_with(home, 0, script);
    for command in ["inspect packed", "restore packed -n 1", "convert packed new.db"] {
        let ended = exits_with(home, 1, &format!("kvctl snapshot {command}"));
        assert!(ended.err.contains("packed") && ended.err.contains(reason), "{}", ended.err);
    }
    assert!(!home.path().join("default").exists() && !home.path().join("new.db").exists());
}

/// Checks that each script, which packs the file `$file` as `packed`, keeps both snapshots usable.
fn assert_same_as_plain(scripts: &[&str]) {
    let home = home_with_snapshots();
    for file in ["etcd.db", "kvraft.snap"] {
        let plain = inspect(&home, file);
        for script in scripts {
            exits_with(&home, 0, &format!("file={file}; {script}"));
            for input in ["packed", "- <packed", "<(cat packed)"] {
                assert_eq!(inspect(&home, input), plain, "{file}: {script}: {input}");
            }
        }
    }
}

#[test]
fn gzip_and_tar_are_read_from_files_and_pipes() {
    assert_same_as_plain(&[
        "cp $file packed",
        "gzip <$file >packed",
        "(head -c 100 $file | gzip; tail -c +101 $file | gzip) >packed",
        "tar -cf packed README $file",
        "tar --format=pax -czf packed $file README",
    ]);
}

#[test]
#[ignore = "needs Python"]
fn zip_is_read_from_files_and_pipes() {
    assert_same_as_plain(&[
        "zip packed $file",
        "rm -rf backup; mkdir backup; cp README $file backup; zip packed backup",
        "gzip <$file >inner; zip packed README inner",
        // Without compression.
        "python3 -c \"import zipfile; zipfile.ZipFile('packed', 'w').write('$file')\"",
        // As a stream, with the sizes after the data and in the format for large files.
        "python3 -c \"import sys, zipfile
with zipfile.ZipFile(sys.stdout.buffer, 'w', zipfile.ZIP_DEFLATED) as archive:
    with archive.open('db', 'w', force_zip64=True) as entry: entry.write(sys.stdin.buffer.read())
\" <$file | cat >packed",
    ]);
}

#[test]
fn a_file_without_exactly_one_intact_snapshot_is_refused_by_name() {
    let home = home_with_snapshots();
    for (script, reason) in [
        ("tar -czf packed etcd.db README kvraft.snap", "2 snapshots: etcd.db, kvraft.snap"),
        ("tar -czf packed README", "contains no snapshot, only: README"),
        ("touch file{10..39}; tar -cf packed file*", "file18, file19 and 20 more"),
        ("touch $'\\e[2J'; tar -cf packed $'\\e[2J'", "only: \\u{1b}[2J"),
        ("gzip <README >packed", "compressed with gzip, but contains no snapshot"),
        ("gzip <etcd.db | gzip >packed", "compressed twice"),
        ("gzip <etcd.db | head -c -20 >packed", "cannot unpack"),
        ("(gzip <etcd.db | head -c -8; echo 1234567) >packed", "checksum"),
        ("(tar -cz etcd.db | head -c -8; echo 1234567) >packed", "checksum"),
        ("head -c -100 kvraft.snap | gzip >packed", "is not a usable snapshot"),
        ("printf '\\x28\\xb5\\x2f\\xfd' >packed", "`zstd -dc`"),
    ] {
        assert_refused(&home, script, reason);
    }
}

#[test]
#[ignore = "needs Python"]
fn a_zip_archive_without_exactly_one_intact_snapshot_is_refused_by_name() {
    let home = home_with_snapshots();
    let with_bzip2 = "import zipfile as z; z.ZipFile('packed', 'w', z.ZIP_BZIP2).write('etcd.db')";
    for (script, reason) in [
        ("zip packed etcd.db README kvraft.snap", "2 snapshots: etcd.db, kvraft.snap"),
        ("zip packed README", "contains no snapshot, only: README"),
        ("zip packed", "it has no files"),
        ("zip inner etcd.db; zip packed inner", "inner (another archive)"),
        (&format!("python3 -c \"{with_bzip2}\""), "etcd.db (compressed with BZIP2)"),
        ("zip whole etcd.db; head -c -30 whole >packed", "the zip archive is damaged"),
    ] {
        assert_refused(&home, script, reason);
    }
}

/// Each stream is endless.
#[test]
fn unpacking_stops_soon_after_the_end_of_the_snapshot() {
    let gzip = |bytes: &[u8]| {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(bytes).unwrap();
        encoder.finish().unwrap()
    };
    let home = Home::new();
    fs::write(home.path().join("zeros"), gzip(&[0; 1 << 20]).repeat(16)).unwrap();
    for (beginning, reason) in [
        (ETCD_SNAPSHOT, "bytes of its database"),
        (&ETCD_SNAPSHOT[..20], "the header at byte 0 is damaged"),
        (KVRAFT_SNAPSHOT, "data follows the end marker"),
        (&[], "contains no snapshot"),
    ] {
        fs::write(home.path().join("beginning"), gzip(beginning)).unwrap();
        let endless = "(cat beginning; while cat zeros; do :; done)";
        let ended = exits_with(&home, 1, &format!("{endless} | kvctl snapshot inspect -"));
        assert!(ended.err.contains(reason), "{reason}: {}", ended.err);
    }
}
