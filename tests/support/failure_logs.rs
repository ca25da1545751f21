//! Prints the end of the nodes' logs when a test fails.
//!
//! A panic hook does so, because the unwinding that follows stops the nodes and deletes their logs.

use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::sync::Once;
use std::{fs, panic};

const LINES_PER_LOG: usize = 25;

thread_local! {
    static DIRECTORIES: RefCell<Vec<PathBuf>> = const { RefCell::new(Vec::new()) };
}

/// Makes a panic of this thread print the logs below `directory`.
pub fn print_on_failure(directory: &Path) {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let print_panic = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            // The message comes first, because an excerpt of the output may end within the logs.
            print_panic(panic);
            let directories = DIRECTORIES.try_with(RefCell::take).unwrap_or_default();
            directories.iter().for_each(|directory| print_logs(directory));
        }));
    });
    DIRECTORIES.with_borrow_mut(|directories| directories.push(directory.to_owned()));
}

pub fn print_logs(directory: &Path) {
    let mut entries: Vec<_> = fs::read_dir(directory).into_iter().flatten().flatten().collect();
    entries.sort_by_key(fs::DirEntry::file_name);
    for entry in entries {
        let path = entry.path();
        let is_log = path.extension().is_some_and(|it| it == "log" || it == "stderr");
        match entry.file_type() {
            Ok(kind) if kind.is_dir() => print_logs(&path),
            Ok(kind) if kind.is_file() && is_log => print_end(&path),
            _ => {}
        }
    }
}

fn print_end(log: &Path) {
    let text = fs::read_to_string(log).unwrap_or_default();
    let lines: Vec<_> = text.lines().collect();
    if !lines.is_empty() {
        let end = &lines[lines.len().saturating_sub(LINES_PER_LOG)..];
        eprintln!("--- {}\n{}", log.display(), end.join("\n"));
    }
}
