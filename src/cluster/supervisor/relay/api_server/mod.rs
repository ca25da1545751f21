//! State of Kubernetes' API server that the relay keeps between requests.

mod access;
mod history;
mod view;

pub use access::ApiServerAccess;
pub use view::ClientView;
