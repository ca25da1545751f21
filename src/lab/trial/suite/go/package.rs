//! Compiled tests of one package, as `go test` would have started them.

use std::path::{Path, PathBuf};
use std::{env, fs, io};

use super::run_flag::RunFlag;
use crate::suite::test_id::{TestId, go_pattern, is_go_name, spec_pattern};
use kvraft_text::advice::quote;

/// Flags that would change the output or repeat tests, or that name Go's deleted temporary files.
const DROPPED_FLAGS: [&str; 7] = [
    "ginkgo.junit-report",
    "test.bench",
    "test.count",
    "test.coverprofile",
    "test.failfast",
    "test.gocoverdir",
    "test.v",
];

pub struct Package {
    /// Its import path, or else the name of its program.
    pub name: String,
    directory: PathBuf,
    program: PathBuf,
    pub arguments: Vec<String>,
    /// Each variable that Go or a script around it has set, as `NAME=VALUE`.
    variables: Vec<String>,
    uses_ginkgo: bool,
    pub is_hooked: bool,
    pub is_redirected: bool,
}

impl Package {
    /// Reads the files of `keep.sh`, without the `ignored` variables.
    pub fn read(place: &Path, ignored: &[&str]) -> io::Result<Package> {
        let mut arguments = read_list(&place.join("arguments"))?.into_iter();
        let original = PathBuf::from(arguments.next().unwrap_or_default());
        let mut variables = read_list(&place.join("environment"))?;
        variables.retain(|variable| {
            let Some((name, value)) = variable.split_once('=') else { return false };
            !ignored.contains(&name)
                && env::var_os(name).is_none_or(|it| it.to_string_lossy() != value)
        });
        let directory = fs::read_link(place.join("directory"))?;
        let path = fs::read_to_string(place.join("name"))?;
        // Outside of any module, Go makes up a path from the directory.
        let name = match path.trim() {
            path if path.starts_with(char::is_alphanumeric) => path.to_owned(),
            _ => original.file_stem().unwrap_or_default().to_string_lossy().into_owned(),
        };
        Ok(Package {
            name,
            is_hooked: place.join("hooked").exists(),
            is_redirected: place.join("redirected").exists(),
            program: place.join(original.file_name().unwrap_or_default()),
            arguments: arguments.collect(),
            uses_ginkgo: place.join("ginkgo").exists(),
            directory,
            variables,
        })
    }

    fn selection(&self) -> RunFlag<'_> {
        // `go test` passes the flag on in this form.
        let mut values = self.arguments.iter().filter_map(|word| word.strip_prefix("-test.run="));
        RunFlag::new(values.next_back().unwrap_or_default())
    }

    /// Returns the shell command that runs `test`, or lists all. Ginkgo reports to `specs`.
    pub fn command(&self, test: &TestId, specs: &Path) -> String {
        let mut flags = vec![("test.v", "true".to_owned())];
        let name = test.name.as_str();
        if !is_go_name(name)
            && let Some((parent, spec)) = name.split_once('/')
        {
            flags.push(("test.run", go_pattern(parent)));
            flags.push(("ginkgo.focus", spec_pattern(spec)));
        } else if !test.is_package() {
            flags.push(("test.run", self.selection().pattern_for(name)));
        } else if !self.uses_ginkgo {
            // Only a dry run of their test names Ginkgo's specs.
            flags.push(("test.list", self.selection().of_top_level()));
        }
        if self.uses_ginkgo {
            flags.push(("ginkgo.junit-report", specs.to_string_lossy().into_owned()));
            flags.push(("ginkgo.dry-run", test.is_package().to_string()));
            // A fault finds its call by counting, so the order must not change.
            flags.push(("ginkgo.seed", "1".to_owned()));
        }
        let mut words = Vec::from_iter(self.variables.iter().map(|it| with_endpoints(it)));
        words.push(quote(&self.program.to_string_lossy()).into_owned());
        let own_flags = flags.iter().map(|(name, value)| format!("-{name}={value}"));
        words.extend(own_flags.map(|flag| quote(&flag).into_owned()));
        let replaced = Vec::from_iter(flags.iter().map(|(name, _)| *name).chain(DROPPED_FLAGS));
        words.extend(without_flags(&self.arguments, &replaced).map(|it| with_endpoints(it)));
        format!("cd {} && exec env {}", quote(&self.directory.to_string_lossy()), words.join(" "))
    }
}

fn read_list(path: &Path) -> io::Result<Vec<String>> {
    Ok(String::from_utf8_lossy(&fs::read(path)?).split_terminator('\0').map(Into::into).collect())
}

/// Leaves out these flags and their values, which may be words of their own.
fn without_flags<'a>(arguments: &'a [String], names: &[&str]) -> impl Iterator<Item = &'a String> {
    let mut awaits_value = false;
    arguments.iter().filter(move |word| {
        if !word.starts_with('-') {
            return !std::mem::take(&mut awaits_value);
        }
        let name = word.trim_start_matches('-').split('=').next().unwrap_or_default();
        awaits_value = names.contains(&name) && !word.contains('=');
        !names.contains(&name)
    })
}

/// Returns the value of a variable during the compilation. A script may copy it into another
/// variable or a flag, which then gets the value of each run.
pub fn placeholder(variable: &str) -> String {
    format!("{{kvctl:{variable}}}")
}

/// Returns `word` for a shell, which replaces its placeholders.
fn with_endpoints(word: &str) -> String {
    let found = word.split_once("{kvctl:").and_then(|(a, rest)| Some((a, rest.split_once('}')?)));
    let Some((before, (variable, after))) = found else { return quote(word).into_owned() };
    // A copy of a list gets its first endpoint, which suits `http://$ETCDCTL_ENDPOINTS`.
    let value = match variable {
        "ETCDCTL_ENDPOINTS" | "KVRAFT_ENDPOINTS" => "ETCDCTL_ENDPOINTS%%,*",
        name if name.chars().all(|it| it.is_alphanumeric() || it == '_') => name,
        _ => return quote(word).into_owned(),
    };
    format!("{}\"${{{value}}}\"{}", quote(before), with_endpoints(after))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replaced_flag_takes_its_value_along() {
        let words = ["-run=a", "--focus", "b", "-own", "c", "-focus=d", "e"].map(String::from);
        assert!(without_flags(&words, &["run", "focus"]).eq(["-own", "c", "e"]));
    }
}
