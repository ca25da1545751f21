//! Start of programs that outlive the process that started them.
//!
//! A node runs in its own session, so that neither Ctrl-C nor the end of the terminal reaches it.
//! It has no pipe to its supervisor, because a pipe without a reader blocks or kills the writer.
//! Its standard error goes to a file, for messages from before its log is open and for panics.

use std::env;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use crate::observe::log::to_text;
use crate::process::cargo_run::BuildDirectory;
use crate::process::path_search::first_program;
use crate::process::{inherited, kernel};

/// Size above which a file for standard error is emptied when a program starts.
const MAX_STDERR_BYTES: u64 = 256 << 10;

/// Number of bytes at the end of a log that are searched for its last lines. Several backtraces
/// fit.
const TAIL_BYTES: u64 = 128 << 10;

/// Maximum number of characters shown of one line.
const LINE_CHARS: usize = 2_000;

/// Error for a kvraft program that cannot be found.
#[derive(Debug, thiserror::Error)]
#[error("cannot find the program `{name}`: searched {searched}; {advice}")]
pub struct ProgramNotFound {
    name: String,
    searched: String,
    advice: String,
}

/// Returns the path of `kvnode` or `kvsupd`. Searches KVRAFT_BIN_DIR if that is set. Otherwise
/// searches the directory of the running program (and its parent, if the program is a test or an
/// example that cargo built), then PATH. Under `cargo run`, kvctl does not search PATH, which could
/// only have another version.
pub fn program(name: &str) -> Result<PathBuf, ProgramNotFound> {
    let mut advice =
        "install it beside the others, or set KVRAFT_BIN_DIR to its directory".to_owned();
    let mut name_on_path = None;
    let chosen = env::var_os("KVRAFT_BIN_DIR").filter(|value| !value.is_empty());
    let directories = if let Some(directory) = chosen {
        vec![PathBuf::from(directory)]
    } else if let Some(build) = BuildDirectory::of_this_process() {
        advice = format!("`cargo run` builds only kvctl, so run `{}` first", build.build_command());
        vec![build.path().to_owned()]
    } else {
        name_on_path = Some(PathBuf::from(name));
        own_directories()
    };
    let paths = directories.iter().map(|directory| directory.join(name));
    first_program(paths.chain(name_on_path.clone())).ok_or_else(|| {
        let mut searched: Vec<_> = directories.iter().map(|it| it.display().to_string()).collect();
        searched.extend(name_on_path.map(|_| "PATH".to_owned()));
        ProgramNotFound { name: name.to_owned(), searched: searched.join(", "), advice }
    })
}

/// Returns the directory of the running program, and its parent for a test or an example.
fn own_directories() -> Vec<PathBuf> {
    let own = env::current_exe().unwrap_or_default();
    let is_nested = own.parent().is_some_and(|it| it.ends_with("deps") || it.ends_with("examples"));
    let levels = if is_nested { 2 } else { 1 };
    own.ancestors().skip(1).take(levels).map(Path::to_owned).collect()
}

/// Opens the file for a program's standard error, and empties it if it has grown too large.
pub fn open_stderr_file(path: &Path) -> io::Result<File> {
    let file = OpenOptions::new().append(true).create(true).mode(0o600).open(path)?;
    if file.metadata()?.len() > MAX_STDERR_BYTES {
        file.set_len(0)?;
    }
    Ok(file)
}

/// Sends the standard error of this process to the file at `path`.
pub fn reopen_stderr(path: &Path) -> io::Result<()> {
    Ok(nix::unistd::dup2_stderr(open_stderr_file(path)?)?)
}

/// Starts `command` from a [clean state](inherited::clean). Its standard error is appended to the
/// file `output`; standard input and output are `/dev/null`.
pub fn detached(mut command: Command, output: &Path) -> io::Result<Child> {
    command.stdout(Stdio::null()).stderr(open_stderr_file(output)?);
    spawn_in_session(command)
}

/// Like [`detached`], but standard output is appended to `output` too.
pub fn detached_with_stdout(mut command: Command, output: &Path) -> io::Result<Child> {
    let file = open_stderr_file(output)?;
    command.stdout(file.try_clone()?).stderr(file);
    spawn_in_session(command)
}

fn spawn_in_session(mut command: Command) -> io::Result<Child> {
    // A program that cannot be watched must not start, because nothing could stop it.
    kernel::check()?;
    inherited::clean(&mut command)?.stdin(Stdio::null()).spawn()
}

/// Returns the last `lines` lines of the log at `path` as readable text, without backtraces.
/// Returns an empty string if the file cannot be read.
pub fn last_lines(path: &Path, lines: usize) -> String {
    last_lines_from(path, 0, lines)
}

/// Like [`last_lines`], but skips the first `from` bytes.
pub fn last_lines_from(path: &Path, from: u64, lines: usize) -> String {
    let read = || -> io::Result<Vec<u8>> {
        let mut file = fs::File::open(path)?;
        let length = file.metadata()?.len();
        file.seek(SeekFrom::Start(length.saturating_sub(TAIL_BYTES).max(from)))?;
        let mut bytes = Vec::new();
        file.take(TAIL_BYTES).read_to_end(&mut bytes)?;
        Ok(bytes)
    };
    last_lines_of(&read().unwrap_or_default(), lines)
}

/// Returns the last `lines` lines of a program's output as readable text, without backtraces.
///
/// Many developers always set `RUST_BACKTRACE=1`. A backtrace follows the error message, so the
/// last lines of the raw output would contain only frames.
pub fn last_lines_of(output: &[u8], lines: usize) -> String {
    let text = String::from_utf8_lossy(output);
    let worth_showing = |line: &&str| !line.trim().is_empty() && !is_backtrace_line(line);
    let mut last: Vec<&str> = text.lines().rev().filter(worth_showing).take(lines).collect();
    last.reverse();
    let last: Vec<_> = last.into_iter().map(|line| shortened(to_text(line))).collect();
    last.join("\n")
}

/// True if `line` belongs to a backtrace of the standard library or `anyhow`:
///
/// ```text
/// stack backtrace:
///    0: kvraft::supervisor::run
///              at ./src/supervisor/run.rs:118:5
/// note: Some details are omitted, run with `RUST_BACKTRACE=full` for a verbose backtrace.
/// ```
fn is_backtrace_line(line: &str) -> bool {
    let trimmed = line.trim_start();
    let is_indented = trimmed.len() < line.len();
    let digits = trimmed.bytes().take_while(u8::is_ascii_digit).count();
    let is_frame = digits > 0 && trimmed[digits..].starts_with(": ");
    (is_indented && (is_frame || trimmed.starts_with("at ")))
        || trimmed.eq_ignore_ascii_case("stack backtrace:")
        || (trimmed.starts_with("note: ") && trimmed.contains("RUST_BACKTRACE"))
}

/// Truncates a line that is too long to display.
fn shortened(mut line: String) -> String {
    if let Some((end, _)) = line.char_indices().nth(LINE_CHARS) {
        line.truncate(end);
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_lines_are_read_and_a_missing_file_has_none() {
        let temporary = tempfile::tempdir().unwrap();
        let path = temporary.path().join("f");
        assert_eq!(last_lines(&path, 3), "");
        fs::write(&path, "a\nb\n\nc\nd\n").unwrap();
        assert_eq!(last_lines(&path, 3), "b\nc\nd");
        assert_eq!(last_lines_from(&path, 5, 3), "c\nd");
        assert_eq!(last_lines_from(&path, 500, 3), "");
        fs::write(&path, "x".repeat(300_000) + "\nend").unwrap();
        assert_eq!(last_lines(&path, 1), "end");
    }

    #[test]
    fn a_backtrace_does_not_hide_the_reason() {
        let frames: String = (0..300)
            .map(|n| format!("{n:4}: kvraft::f\n             at ./src/a_long_name.rs:1:5\n"))
            .collect();
        let note = "note: Some details are omitted, run with `RUST_BACKTRACE=full` for more.\n";
        for head in ["stack backtrace:\n", "\nStack backtrace:\n"] {
            let output = format!("kvsupd: the disk is full\n{head}{frames}{note}");
            assert_eq!(last_lines_of(output.as_bytes(), 3), "kvsupd: the disk is full");
        }
        // Lines that only resemble frames are kept.
        let output = "12: twelve\nat noon\n  indented: 7";
        assert_eq!(last_lines_of(output.as_bytes(), 9), output);
    }

    #[test]
    fn a_detached_program_leads_a_session_and_its_stderr_is_kept() {
        let temporary = tempfile::tempdir().unwrap();
        let output = temporary.path().join("words");
        let mut command = Command::new("sh");
        // Field 6 of `stat` is the session id. `$$` is the shell's pid.
        command.args(["-c", "read -r _ _ _ _ _ s _ </proc/$$/stat; [ $s = $$ ] && echo yes >&2"]);
        let status = detached(command, &output).unwrap().wait().unwrap();
        assert!(status.success());
        assert_eq!(fs::read_to_string(&output).unwrap(), "yes\n");
        fs::write(&output, vec![b'x'; 300 << 10]).unwrap();
        assert_eq!(open_stderr_file(&output).unwrap().metadata().unwrap().len(), 0);
    }
}
