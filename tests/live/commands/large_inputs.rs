//! Inputs that are slow to read.

use std::fs;
use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;

use crate::support::Home;
use crate::support::terminal::Terminal;

#[test]
#[ignore = "needs tmux"]
fn reading_an_archive_shows_progress() {
    let home = Home::new();
    let mut packed = GzEncoder::new(Vec::new(), Compression::none());
    packed.write_all(include_bytes!("../../data/etcd-3.5.30.db")).unwrap();
    let file = home.path().join("etcd.db.gz");
    fs::write(&file, packed.finish().unwrap()).unwrap();
    let converted = home.path().join("new.db");
    for command in ["inspect -", "restore -", &format!("convert - {}", converted.display())] {
        // The pipe stays open after 8 KiB, as if the rest were slow to arrive.
        let line = format!("(head -c 8192 {}; cat) | kvctl snapshot {command}", file.display());
        let terminal = Terminal::start(&home, &line);
        terminal.until("no progress", |screen| screen.contains("reading the backup 8.00 KiB"));
    }
}
