//! The live console: its display, its actions, and access to it.

mod accessibility;
mod browser;
mod http;
#[path = "../kvctl_home/mod.rs"]
mod kvctl_home;
mod page;
#[path = "../terminal/mod.rs"]
mod terminal;

mod api;
mod auth;
mod open_browser;
mod performance;
mod pictures;
mod slow_motion;
