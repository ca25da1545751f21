//! Terminal of 80 columns and 24 lines, for commands that behave differently when interactive.

use std::path::Path;
use std::process::Command;

use crate::support::caller::Caller;
use crate::support::home::Home;
use crate::support::test_directory::TestDirectory;
use crate::support::wait::wait_for;

/// Terminal with its own tmux server, which is stopped on drop.
pub struct Terminal {
    directory: TestDirectory,
}

impl Terminal {
    /// Runs `kvctl` in a new terminal, with these `arguments` and `environment` variables.
    pub fn run(home: &Home, arguments: &str, environment: &str) -> Terminal {
        // Without a newline, the exit code takes one row, as a shell's prompt does.
        let line = format!("{environment} kvctl {arguments}; printf 'ended with %s' $?; sleep 600");
        Terminal::start(home, &line)
    }

    /// Starts an interactive shell in a new terminal.
    pub fn shell(home: &Home) -> Terminal {
        Terminal::start(home, "HISTFILE= bash --norc")
    }

    /// Runs a shell's `line` in a new terminal, with `kvctl` on the path.
    pub fn start(home: &Home, line: &str) -> Terminal {
        let terminal = Terminal { directory: TestDirectory::new() };
        let programs = Path::new(env!("CARGO_BIN_EXE_kvctl")).parent().unwrap().display();
        let path = home.path().display();
        let line = format!("export KVRAFT_HOME={path} PATH={programs}:$PATH; {line}");
        let root = env!("CARGO_MANIFEST_DIR");
        terminal.tmux(&["new-session", "-d", "-x", "80", "-y", "24", "-c", root, &line]);
        terminal
    }

    pub fn type_line(&self, line: &str) {
        self.tmux(&["send-keys", "-l", line]);
        self.press("Enter");
    }

    fn tmux(&self, arguments: &[&str]) -> String {
        let output = Caller::default()
            .prepare(Command::new("tmux"))
            // The whole path may be too long for a socket. The variable marks the server for the
            // directory's guard.
            .current_dir(self.directory.path())
            .env("TMUX_TMPDIR", self.directory.path())
            .args(["-S", "socket", "-f", "/dev/null"])
            .args(arguments)
            .env("LC_ALL", "C.UTF-8")
            .env_remove("TMUX")
            .output()
            .expect("tmux is Debian's package tmux");
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{arguments:?}: {errors}");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    pub fn screen(&self) -> String {
        self.tmux(&["capture-pane", "-p"])
    }

    /// Returns all output so far. A line that the terminal itself has broken is whole.
    pub fn printed_lines(&self) -> String {
        self.tmux(&["capture-pane", "-p", "-J", "-S", "-"])
    }

    pub fn press(&self, key: &str) {
        self.tmux(&["send-keys", key]);
    }

    /// Waits until `wanted` accepts the screen.
    pub fn until(&self, what: &str, wanted: impl Fn(&str) -> bool) -> String {
        wait_for(|| match self.screen() {
            screen if wanted(&screen) => Ok(screen),
            screen => Err(format!("{what}; the screen:\n{screen}")),
        })
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        let socket = self.directory.path().join("socket");
        let _ = Command::new("tmux").arg("-S").arg(socket).arg("kill-server").output();
    }
}
