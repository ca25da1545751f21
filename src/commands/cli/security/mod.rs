//! Commands for certificates, users and the audit log.

pub mod audit;
pub mod auth;
pub mod certs;
