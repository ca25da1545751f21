//! Kubernetes' API server on a temporary cluster, for tests of controllers.
//!
//! The server is the user's own `kube-apiserver`. It listens only on loopback, and accepts only the
//! tokens that are generated for it. Each user gets a token and a kubeconfig, so the [`audit`] log
//! tells which program has made a request.

pub mod audit;
mod bootstrap;
mod files;
mod probe;
mod program;
mod server;

pub use bootstrap::BootstrapObjects;
pub use program::{ProgramNotFound, find_program};
pub use server::{ApiServer, ServerError, ServerOptions};

/// Name of the server as a client of the store.
pub const CLIENT: &str = "kube-apiserver";

/// Prefix of the keys in which the server keeps its objects.
pub const REGISTRY: &str = "/registry/";
