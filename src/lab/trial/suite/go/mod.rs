//! Tests of Go.
//!
//! `go test` links a package's tests anew for each run, which takes seconds. So the user's command
//! runs only once, with a wrapper of `go` that keeps each program instead of running it. Go thus
//! interprets its own flags, and the command may be a script or `make`.

mod output;
mod package;
mod run_flag;

use std::ffi::OsString;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

use tempfile::TempDir;

use crate::suite::results_file::{ResultsError, lacks};
use crate::suite::test_id::{TestId, TestResult};
use package::{Package, placeholder};

const WRAPPER: &str = "bin/go";
const PACKAGES: &str = "packages";

const FILES: [(&str, &str); 5] = [
    (WRAPPER, include_str!("go.sh")),
    ("keep.sh", include_str!("keep.sh")),
    ("compile.sh", include_str!("compile.sh")),
    ("first_failure.go", include_str!("first_failure.go")),
    ("redirect.go", include_str!("redirect.go")),
];

/// Import paths of the packages that get hooks.
const RUNNERS: &str = "testing github.com/onsi/ginkgo/v2/internal";
const CLIENTS: &str =
    "go.etcd.io/etcd/client/v3 go.etcd.io/etcd/clientv3 github.com/coreos/etcd/clientv3";

/// Variable from which a redirected client reads its endpoints.
pub const REDIRECT_VARIABLE: &str = "KVRAFT_GO_REDIRECT";

pub struct GoTests {
    directory: TempDir,
    /// Additional environment in which the user's command compiles the tests.
    pub variables: Vec<(String, OsString)>,
    packages: Vec<Package>,
}

impl GoTests {
    /// Prepares the compilation. Each run sets the `endpoint_variables`.
    pub fn new(
        path: OsString,
        endpoint_variables: &[&str],
        redirects: bool,
    ) -> io::Result<GoTests> {
        let directory = TempDir::with_prefix("kvraft-go-")?;
        // It gets a copy of the user's Go settings, which may name a proxy with its password.
        fs::set_permissions(&directory, fs::Permissions::from_mode(0o700))?;
        let at = |name: &str| directory.path().join(name);
        fs::create_dir(at("bin"))?;
        fs::create_dir(at(PACKAGES))?;
        for (name, text) in FILES {
            fs::write(at(name), text)?;
        }
        fs::set_permissions(at(WRAPPER), fs::Permissions::from_mode(0o700))?;
        let path = env::join_paths([at("bin")].into_iter().chain(env::split_paths(&path)));
        // For a script that calls Go by its full path. Its tests then lack the hooks.
        let flags = format!("'-exec=sh \"{}\"'", at("keep.sh").display());
        let hooked = if redirects { format!("{RUNNERS} {CLIENTS}") } else { RUNNERS.to_owned() };
        let mut variables = Vec::from(
            [
                ("PATH", path.map_err(io::Error::other)?),
                add_flags(&flags, at("env"))?,
                ("KVRAFT_GO_HOOKED", hooked.into()),
                ("KVRAFT_HOME", directory.path().into()),
                ("KUBECONFIG", at("no-cluster").into()),
            ]
            .map(|(name, value)| (name.to_owned(), value)),
        );
        // No cluster exists yet, and a script must not reach one of the user's own instead.
        for name in ["ETCDCTL_ENDPOINTS", "KVRAFT_ENDPOINTS"].iter().chain(endpoint_variables) {
            variables.push((name.to_string(), placeholder(name).into()));
        }
        Ok(GoTests { directory, variables, packages: Vec::new() })
    }

    /// Finds the packages that the command has compiled, and returns their names.
    pub fn collect(&mut self) -> io::Result<Vec<String>> {
        let mut ignored = Vec::from_iter(self.variables.iter().map(|(name, _)| name.as_str()));
        ignored.retain(|name| *name != "PATH");
        ignored.push("GOFLAGS");
        for entry in self.directory.path().join(PACKAGES).read_dir()? {
            self.packages.push(Package::read(&entry?.path(), &ignored)?);
        }
        self.packages.sort_by(|a, b| a.name.cmp(&b.name));
        // A script may test a package twice, with other flags.
        for same in self.packages.chunk_by_mut(|a, b| a.name == b.name) {
            same.sort_by(|a, b| a.arguments.cmp(&b.arguments));
            (2..).zip(&mut same[1..]).for_each(|(number, it)| it.name += &format!("#{number}"));
        }
        Ok(self.packages.iter().map(|it| it.name.clone()).collect())
    }

    /// Returns true if etcd's client has its hook in any of the programs.
    pub fn is_redirected(&self) -> bool {
        self.packages.iter().any(|it| it.is_redirected)
    }

    /// Returns the names of the packages whose runner lacks its hook.
    pub fn without_hook(&self) -> Vec<&str> {
        let packages = self.packages.iter().filter(|package| !package.is_hooked);
        packages.map(|package| package.name.as_str()).collect()
    }

    /// Returns the command that runs `test`, or lists its package, and the place of its results.
    pub(crate) fn prepare(
        &self,
        test: &TestId,
        directory: &Path,
    ) -> io::Result<(Vec<OsString>, GoResults)> {
        let package = self.packages.iter().find(|it| it.name == test.class);
        let package = package.ok_or_else(|| io::Error::other(format!("no package has {test}")))?;
        let specs = directory.join("go.xml");
        // The variables may hold secrets, which other users could read in a command line.
        let path = directory.join("go.sh");
        fs::write(&path, package.command(test, &specs))?;
        Ok((vec!["sh".into(), path.into()], GoResults { test: test.clone(), specs }))
    }
}

/// Returns the variable that adds `flags` to the user's own. It sets `GOFLAGS` only if the user
/// has, because a Makefile's `GOFLAGS ?= …` would then assign nothing.
fn add_flags(flags: &str, settings: PathBuf) -> io::Result<(&'static str, OsString)> {
    let printed = Command::new("go").args(["env", "GOENV", "GOFLAGS"]).output();
    let printed = printed.map(|output| output.stdout).unwrap_or_default();
    let printed = String::from_utf8_lossy(&printed);
    let (own_settings, own_flags) = printed.split_once('\n').unwrap_or_default();
    let flags = format!("{} {flags}", own_flags.trim());
    if env::var_os("GOFLAGS").is_some_and(|own| !own.is_empty()) {
        return Ok(("GOFLAGS", flags.into()));
    }
    let own = fs::read_to_string(own_settings).unwrap_or_default();
    fs::write(&settings, format!("{own}\nGOFLAGS={flags}\n"))?;
    Ok(("GOENV", settings.into()))
}

pub struct GoResults {
    test: TestId,
    /// Ginkgo's report.
    specs: PathBuf,
}

impl GoResults {
    pub(crate) fn read(&self, output: &str) -> Result<Vec<TestResult>, ResultsError> {
        let results = output::results(&self.test, output, &self.specs)?;
        match self.test.is_package() || !lacks(&results, &self.test.name) {
            true => Ok(results),
            false => Err(ResultsError::NotRun(self.test.name.clone())),
        }
    }
}
