//! The live console: its display, its actions, and access to it.

mod accessibility;
mod browser;
pub mod http;
mod page;

mod api;
mod auth;
mod controls;
mod data;
mod learn;
mod learn_editor;
mod learn_layout;
mod learn_recovery;
mod learn_ring;
mod open_browser;
mod performance;
mod phone;
mod pictures;
mod reasons;
mod report;
mod script_failure;
mod slow_motion;
mod traffic;
