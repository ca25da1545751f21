//! The dashboards, compared with what clients and `kvctl cluster status` see.
//!
//! A real Prometheus scrapes a cluster under load, and Grafana's library turns its answers into the
//! texts and colours of the panels. `make grafana` checks them in a real Grafana.

mod grafana;
mod scene;

mod events;
mod incidents;
mod setup;
mod tiles;
