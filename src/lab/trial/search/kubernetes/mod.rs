//! Controllers of Kubernetes as the program under test.
//!
//! The relay records each [`request`] of a program to the API server, and each event that the
//! program gets. Plans aim at those, so a fault hits only its controller. The store shows how the
//! objects of each [`resource`] change, and how they end.
//!
//! A scenario can also aim at the server's own calls to the store. The [`record`] keeps them apart.

pub mod locks;
pub mod record;
pub mod request;
pub mod resource;
pub mod silence;

#[cfg(test)]
mod tests;
