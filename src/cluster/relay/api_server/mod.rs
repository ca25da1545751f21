//! What the relay keeps about Kubernetes' API server from one request to the next.

mod access;
mod history;
mod view;

pub use access::ApiServerAccess;
pub use view::ClientView;
