//! Search for the program `kube-apiserver`.

use std::env;
use std::path::PathBuf;

use kvraft_host::process::path_search::first_program;

const NAME: &str = "kube-apiserver";

/// Variable with which envtest names the directory of its programs.
const ASSETS_VARIABLE: &str = "KUBEBUILDER_ASSETS";

#[derive(Debug, thiserror::Error)]
#[error("cannot find the program {NAME} in {ASSETS_VARIABLE} or on PATH")]
pub struct ProgramNotFound;

pub fn find_program() -> Result<PathBuf, ProgramNotFound> {
    let assets = env::var_os(ASSETS_VARIABLE).filter(|it| !it.is_empty()).map(PathBuf::from);
    let among_assets = assets.map(|directory| directory.join(NAME));
    first_program(among_assets.into_iter().chain([NAME.into()])).ok_or(ProgramNotFound)
}
