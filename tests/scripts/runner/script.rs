//! Reads a script.

use std::ops::Range;

use crate::support::Kind;

/// Marks the lines of standard error.
pub const ERROR_PREFIX: &str = "! ";

/// Separates a command from its marks.
const MARKS: &str = "  # ";

#[derive(Clone)]
pub struct Script {
    pub setup: Setup,
    pub steps: Vec<Step>,
}

/// Settings from the lines before the first command.
#[derive(Clone, Default)]
pub struct Setup {
    /// `None` stands for a home without a cluster.
    pub kinds: Vec<Option<Kind>>,
    pub nodes: u32,
    pub options: String,
    pub settings: Vec<String>,
    pub etcd_flags: String,
    pub has_users: bool,
    pub has_learner: bool,
    pub has_prometheus: bool,
    pub etcd_series: Option<String>,
    pub is_ignored: bool,
}

/// A command, and what it must do.
#[derive(Clone, Default)]
pub struct Step {
    pub command: String,
    /// Patterns of the standard output and the standard error. `None` accepts anything.
    pub out: Option<Vec<String>>,
    pub err: Option<Vec<String>>,
    /// Lines of the file that show the output, counted from 0.
    pub shown_lines: Range<usize>,
    pub exit_code: i32,
    pub is_repeated: bool,
    pub is_interrupted: bool,
    pub skipped_on: Vec<Kind>,
    pub refused_on: Vec<Kind>,
}

impl Script {
    pub fn parse(text: &str) -> Result<Script, String> {
        let setup = Setup { kinds: Kind::ALL.map(Some).into(), nodes: 1, ..Setup::default() };
        let mut script = Script { setup, steps: Vec::new() };
        for (index, line) in text.lines().enumerate() {
            script.add_line(index, line).map_err(|error| format!("line {}: {error}", index + 1))?;
        }
        if script.steps.is_empty() {
            return Err("there is no command".to_owned());
        }
        match script.steps.iter().find(|step| step.exit_code != 0 && !step.checks_output()) {
            Some(step) => Err(format!("`{}` fails, so show its message", step.command)),
            None => Ok(script),
        }
    }

    fn add_line(&mut self, index: usize, line: &str) -> Result<(), String> {
        let below = index + 1..index + 1;
        if let Some(command) = line.strip_prefix("$ ") {
            let mut step = Step { shown_lines: below, ..Step::default() };
            step.add_command_line(command)?;
            self.steps.push(step);
            return Ok(());
        }
        let is_comment = line.is_empty() || line == "#" || line.starts_with("# ");
        let Some(step) = self.steps.last_mut() else {
            return if is_comment {
                self.setup.add_line(line)
            } else {
                Err("expected `$ `".into())
            };
        };
        if step.shown_lines.is_empty() && (line == ">" || line.starts_with("> ")) {
            step.command.push('\n');
            step.add_command_line(line.get(2..).unwrap_or_default())?;
            step.shown_lines = below;
        } else if !is_comment {
            match line.strip_prefix(ERROR_PREFIX) {
                Some(line) => step.err.get_or_insert_default().push(line.to_owned()),
                None => step.out.get_or_insert_default().push(line.to_owned()),
            }
            step.shown_lines.end = below.end;
        }
        Ok(())
    }
}

impl Setup {
    fn add_line(&mut self, line: &str) -> Result<(), String> {
        let Some((name, value)) = line.trim_start_matches("# ").split_once(": ") else {
            return Ok(());
        };
        match name {
            "kinds" if value == "none" => self.kinds = vec![None],
            "kinds" => self.kinds = kinds(value)?.into_iter().map(Some).collect(),
            "nodes" => self.nodes = value.parse().map_err(|_| "expected a number of nodes")?,
            "options" => self.options = value.to_owned(),
            "setting" => self.settings.push(value.to_owned()),
            "etcd" => self.etcd_series = Some(value.to_owned()),
            "etcd-flags" => self.etcd_flags = value.to_owned(),
            "with" => return value.split(", ").try_for_each(|part| self.attach(part)),
            "tier" if value == "slow" || value.starts_with("needs ") => self.is_ignored = true,
            _ if name.contains(|it: char| it == ' ' || it.is_uppercase()) => {}
            _ => return Err(format!("`{name}: {value}` is unknown")),
        }
        Ok(())
    }

    fn attach(&mut self, part: &str) -> Result<(), String> {
        match part {
            "users" => self.has_users = true,
            "learner" => self.has_learner = true,
            "prometheus" => self.has_prometheus = true,
            _ => return Err(format!("a cluster cannot have `{part}`")),
        }
        Ok(())
    }
}

impl Step {
    fn add_command_line(&mut self, line: &str) -> Result<(), String> {
        let (command, marks) = line.split_once(MARKS).unwrap_or((line, ""));
        self.command.push_str(command.trim_end());
        marks.split_terminator("; ").try_for_each(|mark| self.add_mark(mark))
    }

    fn add_mark(&mut self, mark: &str) -> Result<(), String> {
        if let Some(code) = mark.strip_prefix("exit code ") {
            self.exit_code = code.parse().map_err(|_| format!("`{code}` is no exit code"))?;
        } else if let Some(names) = mark.strip_prefix("refused on ") {
            self.refused_on = kinds(names)?;
        } else if let Some(names) = mark.strip_prefix("not on ") {
            self.skipped_on = kinds(names)?;
        } else if let Some(names) = mark.strip_prefix("on ") {
            let only = kinds(names)?;
            self.skipped_on = Kind::ALL.into_iter().filter(|kind| !only.contains(kind)).collect();
        } else {
            match mark {
                "eventually" => self.is_repeated = true,
                "Ctrl-C" => self.is_interrupted = true,
                "prints nothing" => self.out = Some(Vec::new()),
                _ => return Err(format!("the mark `{mark}` is unknown")),
            }
        }
        Ok(())
    }

    fn checks_output(&self) -> bool {
        let is_strict = |lines: &Vec<String>| lines.is_empty() || lines.iter().any(|it| it != "…");
        self.out.iter().chain(&self.err).any(is_strict)
    }
}

fn kinds(names: &str) -> Result<Vec<Kind>, String> {
    let kind = |name| Kind::named(name).ok_or_else(|| format!("`{name}` is no kind of cluster"));
    names.split(", ").map(kind).collect()
}
