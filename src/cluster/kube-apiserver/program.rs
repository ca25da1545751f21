//! Search for the program `kube-apiserver`.

use std::env;
use std::path::{self, PathBuf};

const NAME: &str = "kube-apiserver";

/// Variable with which envtest names the directory of its programs.
const ASSETS_VARIABLE: &str = "KUBEBUILDER_ASSETS";

#[derive(Debug, thiserror::Error)]
#[error("cannot find the program {NAME} in {ASSETS_VARIABLE} or on PATH")]
pub struct ProgramNotFound;

pub fn find_program() -> Result<PathBuf, ProgramNotFound> {
    let assets = env::var_os(ASSETS_VARIABLE).filter(|it| !it.is_empty()).map(PathBuf::from);
    let path = env::var_os("PATH").unwrap_or_default();
    let mut candidates = assets.into_iter().chain(env::split_paths(&path)).map(|it| it.join(NAME));
    let found = candidates.find(|candidate| candidate.is_file());
    found.and_then(|program| path::absolute(program).ok()).ok_or(ProgramNotFound)
}
