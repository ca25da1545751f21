//! `kvctl config`: shows and changes the settings of a local cluster.

use serde::Serialize;
use serde_json::Value;

use super::pending::{self, plain};
use super::settings::check_engine;
use crate::Global;
use crate::common::job::{Job, Needs};
use crate::failure::{CommandResult, Failure};
use crate::output::{self, Format};
use kvraft_config::applied::{self, Pending};
use kvraft_config::settings::{self, Change, Current, Edit, EditError, EditedFile};
use kvraft_config::{ClusterConfig, ClusterDirectory};
use kvraft_handle::check_config;
use kvraft_supervisor::launch::{self, DEFAULT_NODES};
use kvraft_supervisor::state::StateFile;
use kvraft_text::advice::{Advice, Command};

/// Indent of a setting's meaning.
const INDENT: usize = 4;

/// Show and change the settings of a cluster
///
/// Without a subcommand, this lists the settings, the changed ones first. Without a cluster, it
/// lists the settings that a new one would get.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  kvctl config
  kvctl config storage                  the keys that contain this word, with their meanings
  kvctl config set storage.quota=8GiB
  kvctl cluster up --set quota=8GiB     the same for a new cluster")]
pub struct Config {
    /// Part of the keys to show
    #[arg(value_name = "WORD")]
    word: Option<String>,
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Print the value of one setting
    #[command(after_help = "\
Examples:
  kvctl config get storage.quota")]
    Get {
        /// Setting, with or without its section
        key: String,
    },
    /// Check and change settings, and say whether that needs a restart
    ///
    /// A setting of the supervisor takes effect at once. `kvctl cluster restart` gives the others
    /// to the nodes. The comments in cluster.toml stay. If one value is wrong, nothing changes.
    #[command(after_help = "\
Examples:
  kvctl config set storage.quota=8GiB history=1h
  kvctl config set node.3.election_timeout_max_millis=2s      for one node
  kvctl config set clients.limits.users.alice.watches=10      for one user")]
    Set {
        /// Setting, with or without its section, and its new value
        #[arg(required = true, value_name = "KEY=VALUE")]
        settings: Vec<String>,
    },
    /// Give settings their defaults again
    #[command(after_help = "\
Examples:
  kvctl config unset storage.quota")]
    Unset {
        /// Setting, with or without its section
        #[arg(required = true, value_name = "KEY")]
        keys: Vec<String>,
    },
}

#[derive(Serialize)]
struct ConfigOutput {
    settings: Vec<Row>,
    #[serde(skip_serializing_if = "Option::is_none")]
    needs_restart: Option<bool>,
}

#[derive(Serialize)]
struct Row {
    key: String,
    value: Value,
    default: Value,
    meaning: &'static str,
    pending: bool,
    #[serde(skip)]
    is_changed: bool,
}

impl Row {
    fn new(Current { key, setting, value }: Current, pending: &[Pending]) -> Row {
        let pending = pending.iter().any(|setting| setting.key == key);
        let default = setting.default_value();
        // Every cluster has a name, an id and a number of nodes.
        let is_changed =
            value != default && !(default.is_null() && setting.change == Change::Never);
        Row { key, value, default, meaning: setting.meaning, pending, is_changed }
    }

    fn of(all: &[Current], edit: &Edit, pending: &[Pending]) -> Row {
        let key = edit.key();
        let found = all.iter().find(|current| current.key == key);
        let value = found.map(|current| current.value.clone()).unwrap_or_default();
        Row::new(Current { key, setting: edit.setting, value }, pending)
    }

    fn headline(&self) -> String {
        let Row { key, value, default, .. } = self;
        let headline = match (value, default) {
            (Value::Null, _) => format!("{key} is not set"),
            (_, Value::Null) => format!("{key} = {}", plain(value)),
            _ if value == default => format!("{key} = {} (the default)", plain(value)),
            _ => format!("{key} = {} (default: {})", plain(value), plain(default)),
        };
        if self.pending { headline + ", pending" } else { headline }
    }
}

pub fn job(command: Config) -> Job {
    Job::new(Needs::LocalCluster, command, run).instead(|_, _, _| {
        vec!["a standalone node reads the file of `kvnode run --settings`".to_owned()]
    })
}

async fn run(global: &Global, command: Config) -> CommandResult {
    match (command.action, command.word) {
        (None, word) => list(global, &word.unwrap_or_default()).await?,
        (Some(_), Some(word)) => return Err(Failure::usage(format!("unexpected word `{word}`"))),
        (Some(Action::Get { key }), None) => get(global, &key).await?,
        (Some(Action::Set { settings }), None) => {
            let edits = parse_all(global, &joined(settings), str::parse)?;
            change(global, &edits).await?;
        }
        (Some(Action::Unset { keys }), None) => {
            change(global, &parse_all(global, &keys, Edit::unset)?).await?;
        }
    }
    Ok(0)
}

/// Accepts `KEY VALUE` too, as `git config` takes it.
fn joined(words: Vec<String>) -> Vec<String> {
    match &words[..] {
        [key, value] if !key.contains('=') => vec![format!("{key}={value}")],
        _ => words,
    }
}

fn parse_all(
    global: &Global,
    words: &[String],
    parse: fn(&str) -> Result<Edit, EditError>,
) -> Result<Vec<Edit>, Failure> {
    let refuse = |error: EditError| {
        Failure::usage(error.to_string()).suggest("list the settings", global.command("config"))
    };
    words.iter().map(|word| parse(word).map_err(refuse)).collect()
}

fn read(global: &Global) -> Result<Vec<Current>, Failure> {
    let directory = global.cluster().directory()?;
    let file = directory.cluster_toml();
    if file.exists() {
        return Ok(settings::current(&ClusterConfig::read(&file)?));
    }
    output::note(format!("there is no cluster `{}`; a new one would have this", global.name));
    Ok(settings::current(&super::settings::new_config(global, DEFAULT_NODES)?))
}

/// Returns the pending settings whose keys contain `word`.
async fn warn_about_pending(global: &Global, word: &str) -> Vec<Pending> {
    let pending = pending::ask(global).await.map(|all| {
        Vec::from_iter(all.into_iter().flatten().filter(|setting| setting.key.contains(word)))
    });
    pending::warn(global, &pending);
    pending.unwrap_or_default()
}

async fn list(global: &Global, word: &str) -> Result<(), Failure> {
    let all = read(global)?.into_iter().filter(|current| current.key.contains(word));
    let pending = warn_about_pending(global, word).await;
    let mut rows = Vec::from_iter(all.map(|current| Row::new(current, &pending)));
    if rows.is_empty() {
        return Err(Failure::usage(format!("no key of a setting contains `{word}`"))
            .suggest("list the settings", global.command("config")));
    }
    match global.output {
        Format::Json => output::json(&ConfigOutput { settings: rows, needs_restart: None }),
        Format::Name => rows.iter().try_for_each(|row| output::verbatim(&row.key)),
        Format::Table => {
            rows.sort_by_key(|row| !row.is_changed && !row.pending);
            let entry = |row: &Row| {
                let style = anstyle::Style::new();
                let style = if row.is_changed { style.bold() } else { style };
                let headline = format!("{style}{}{style:#}", output::escaped(row.headline()));
                let meaning = output::wrapped(&format!("{:INDENT$}{}", "", row.meaning), INDENT);
                if word.is_empty() { headline } else { format!("{headline}\n{meaning}") }
            };
            output::page(&Vec::from_iter(rows.iter().map(entry)).join("\n"))
        }
    }
}

async fn get(global: &Global, key: &str) -> Result<(), Failure> {
    let keys = parse_all(global, &[key.to_owned()], Edit::unset)?;
    let all = read(global)?;
    let row = Row::of(&all, &keys[0], &warn_about_pending(global, &keys[0].key()).await);
    match global.output {
        Format::Json => output::json(&ConfigOutput { settings: vec![row], needs_restart: None }),
        Format::Table | Format::Name => output::verbatim(plain(&row.value)),
    }
}

async fn change(global: &Global, edits: &[Edit]) -> Result<(), Failure> {
    let cluster = global.cluster();
    edits.iter().try_for_each(|edit| check_can_change(global, edit))?;
    check_engine(cluster.engine(), edits)?;
    let directory = cluster.existing_directory().map_err(|error| {
        let up = global.command("cluster up --set KEY=VALUE");
        Failure::failed(error.to_string()).suggest("give a new cluster its settings", up)
    })?;
    directory.check_owner()?;
    check_supervisor(global, &directory, edits).await?;
    let mut file = EditedFile::open(&directory.cluster_toml())?;
    let refuse = |error| {
        let keys = Vec::from_iter(edits.iter().map(Edit::key)).join(", ");
        Failure::usage(format!("{keys}: {error}; nothing was changed"))
    };
    let config = match file.change(edits) {
        Ok(config) => config,
        // The edits may be right, and the file wrong in another place.
        Err(error) => match ClusterConfig::read(&directory.cluster_toml()) {
            Ok(_) => return Err(refuse(error)),
            Err(in_file) => return Err(Failure::usage(format!("{in_file}; nothing was changed"))),
        },
    };
    check_config(cluster.engine(), &config)?;
    file.save()?;

    let pending = pending::ask(global).await?;
    let all = settings::current(&config);
    let row = |edit| Row::of(&all, edit, pending.as_deref().unwrap_or_default());
    print_change(global, edits.iter().map(row).collect(), pending)
}

/// Refuses a key because of which the running supervisor would ignore the whole file.
async fn check_supervisor(
    global: &Global,
    directory: &ClusterDirectory,
    edits: &[Edit],
) -> Result<(), Failure> {
    let Some(edit) = edits.iter().find(|edit| edit.setting.is_new()) else { return Ok(()) };
    if applied::supervisor_knows_new_keys(directory) || launch::connect(directory).await.is_err() {
        return Ok(());
    }
    let supervisor = StateFile::read(directory).ok().flatten().and_then(|state| state.supervisor);
    let kill = supervisor.map(|supervisor| Command::new("kill").arg(supervisor.pid));
    let commands = kill.into_iter().chain([global.command("cluster up")]);
    let why = format!("the running supervisor is too old for `{}` in cluster.toml", edit.key());
    Err(Failure::failed(format!("{why}; nothing was changed"))
        .next(Advice::new("replace it first, while the nodes keep running", commands)))
}

fn check_can_change(global: &Global, edit: &Edit) -> Result<(), Failure> {
    let key = edit.key();
    let fixed = Failure::usage(format!("`{key}` cannot change after the cluster was created"));
    match edit.setting.change {
        Change::AtOnce | Change::RestartNodes | Change::DownAndUp => Ok(()),
        Change::SwitchTls => Err(Failure::usage(format!("`{key}` has a command of its own"))
            .suggest("for example", global.command("cluster tls require"))),
        Change::Never if key == "nodes" => {
            Err(fixed.suggest("add a node instead", global.command("member add")))
        }
        Change::Never => {
            Err(fixed.suggest("start another cluster", Command::kvctl("cluster up --name other")))
        }
    }
}

/// `pending` is `None` if the cluster is down.
fn print_change(
    global: &Global,
    rows: Vec<Row>,
    pending: Option<Vec<Pending>>,
) -> Result<(), Failure> {
    match global.output {
        Format::Json => {
            let needs_restart = Some(pending.is_some_and(|pending| !pending.is_empty()));
            output::json(&ConfigOutput { settings: rows, needs_restart })
        }
        Format::Name => rows.iter().try_for_each(|row| output::verbatim(&row.key)),
        Format::Table => {
            rows.iter().try_for_each(|row| output::line(row.headline()))?;
            match pending.as_deref() {
                None => output::note("this takes effect when the cluster starts"),
                Some([]) => output::note("this is in effect"),
                Some(pending) => output::hint(pending::advice(global, pending)),
            }
            Ok(())
        }
    }
}
