pub use kvraft_cli::{Arguments, Command, Global, GlobalArguments, main};
