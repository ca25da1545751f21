//! The user as which commands act, and the sources of passwords.

use std::io::{BufRead, IsTerminal, Read};
use std::sync::{Arc, OnceLock};

use crate::failure::{Exit, Failure};
use crate::{Global, output};
use kvraft_config::LOGIN_FILE;
use kvraft_kv::auth::AuthError;
use kvraft_net::login::Login;
use kvraft_text::advice::Advice;

const USER_VARIABLE: &str = "KVRAFT_USER";
const PASSWORD_VARIABLE: &str = "KVRAFT_PASSWORD";

/// Maximum bytes of a password on standard input.
const MAX_PASSWORD_BYTES: u64 = 4096;

#[derive(Clone, Debug, Default, clap::Args)]
pub struct LoginOptions {
    /// Log in as this user. The password comes from KVRAFT_PASSWORD or a prompt [default:
    /// KVRAFT_USER in the environment, as NAME or NAME:PASSWORD]
    #[arg(
        id = "login_user",
        long = "user",
        global = true,
        value_name = "NAME",
        help_heading = "Global options",
        hide_short_help = true
    )]
    pub user: Option<String>,
    /// Result of the first request for the login, so that a command prompts only once.
    #[arg(skip)]
    known: Arc<OnceLock<Login>>,
}

impl LoginOptions {
    /// Returns the value of `--user` for suggested commands.
    pub(crate) fn name_without_password(&self) -> Option<String> {
        let given = self.user.as_deref()?;
        Some(without_password(given, variable(PASSWORD_VARIABLE).is_some()).to_owned())
    }

    /// Returns the name of the user, without asking for a password.
    pub(crate) fn name(&self) -> Option<String> {
        let given = self.user.clone().or_else(|| variable(USER_VARIABLE))?;
        match (variable(PASSWORD_VARIABLE), given.split_once(':')) {
            (None, Some((name, _))) => Some(name.to_owned()),
            _ => Some(given),
        }
    }

    /// Returns the credentials, if a user is named.
    pub fn get(&self) -> Result<Option<Login>, Failure> {
        let Some(given) = self.user.clone().or_else(|| variable(USER_VARIABLE)) else {
            return Ok(None);
        };
        if let Some(login) = self.known.get() {
            return Ok(Some(login.clone()));
        }
        // As in etcdctl, a name may contain a colon if the password is given separately.
        let login = match (variable(PASSWORD_VARIABLE), given.split_once(':')) {
            (Some(password), _) => Login::new(given, password),
            (None, Some((user, password))) => {
                if self.user.is_some() {
                    output::warn(format!(
                        "other users of this machine can see a password in --user; put it into \
                         {USER_VARIABLE} or {PASSWORD_VARIABLE}"
                    ));
                }
                Login::new(user, password)
            }
            (None, None) => {
                let password = prompt(&format!("Password of {}: ", given.escape_debug()));
                let hint = format!("set {PASSWORD_VARIABLE}, or {USER_VARIABLE}=NAME:PASSWORD");
                Login::new(given, password.map_err(|failure| failure.next(hint))?)
            }
        };
        Ok(Some(self.known.get_or_init(|| login).clone()))
    }
}

/// Beside a separate password, a colon belongs to the name. But the user may have meant the rest as
/// a password all the same, so only a placeholder is safe.
fn without_password(user: &str, has_separate_password: bool) -> &str {
    match user.split_once(':') {
        None => user,
        Some(_) if has_separate_password => "NAME",
        Some((name, _)) => name,
    }
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Reads a password from the terminal, without showing it.
fn prompt(text: &str) -> Result<String, Failure> {
    rpassword::prompt_password(text).map_err(|error| match error.kind() {
        std::io::ErrorKind::Interrupted => Failure::new(Exit::Interrupted, "interrupted"),
        _ => Failure::usage(format!("cannot ask for a password on a terminal: {error}")),
    })
}

/// Asks twice for a new password of `user`, or else reads the first line of standard input.
pub fn new_password(user: &str) -> Result<String, Failure> {
    let password = match std::io::stdin().is_terminal() {
        true => {
            let password = prompt(&format!("New password of {}: ", user.escape_debug()))?;
            if prompt("Repeat it: ")? != password {
                return Err(Failure::usage("the passwords differ; nothing was changed"));
            }
            password
        }
        false => first_line(std::io::stdin().lock())
            .map_err(|why| Failure::usage(format!("cannot read the password: {why}")))?,
    };
    match password.is_empty() {
        true => Err(Failure::usage("the password is empty; nothing was changed")),
        false => Ok(password),
    }
}

fn first_line(input: impl Read) -> Result<String, String> {
    let mut line = String::new();
    let mut text =
        std::io::BufReader::new(kvraft_text::TextReader::new(input.take(MAX_PASSWORD_BYTES * 4)));
    text.read_line(&mut line).map_err(|error| error.to_string())?;
    match line.len() as u64 > MAX_PASSWORD_BYTES {
        true => Err(format!("it is longer than {MAX_PASSWORD_BYTES} bytes")),
        false => Ok(line.trim_end_matches(['\r', '\n']).to_owned()),
    }
}

/// Adds the remedy to a failure that concerns the caller.
pub fn add_hints(global: &Global, mut failure: Failure) -> Failure {
    let cause = failure.auth_error;
    let is = |error| cause == Some(error);
    let name = global.login.known.get().map_or("NAME", |it| without_password(it.user(), true));
    let has_trial_users =
        || global.cluster().directory().is_ok_and(|it| it.path().join(LOGIN_FILE).exists());
    if is(AuthError::NoUser) && has_trial_users() {
        failure = failure.suggest(
            "a run of verify has added users; if it was killed, another removes them",
            global.command("verify --users --duration 1s --faults none"),
        );
    }
    let hint = if is(AuthError::NoUser) {
        format!("authentication is enabled: add --user NAME, or set {USER_VARIABLE}").into()
    } else if is(AuthError::LoginFailed) || is(AuthError::InvalidToken) {
        let passwd = global.kvctl().as_user("root").command("user passwd").arg(name);
        Advice::run("check the name and the password; root can set a new one", passwd)
    } else if is(AuthError::PermissionDenied) {
        Advice::run("see the user's roles", global.command("user get").arg(name))
    } else if is(AuthError::InvalidManagement) {
        "root must exist and keep the role root, and a range must end after its first key".into()
    } else {
        return failure;
    };
    Failure { exit: Exit::Failed, ..failure }.next(hint)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_the_first_line_as_people_save_it() {
        let utf16: Vec<u8> =
            "\u{feff} pä:ss \r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for input in [" pä:ss ".as_bytes(), "\u{feff} pä:ss \r\nmore\n".as_bytes(), &utf16] {
            assert_eq!(first_line(input).unwrap(), " pä:ss ");
        }
        assert!(first_line(&[b'x'; 100_000][..]).unwrap_err().contains("longer than"));
    }
}
