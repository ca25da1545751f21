//! The dashboards, compared with what clients and `kvctl cluster status` see.
//!
//! A real Prometheus scrapes a cluster under load, and Grafana's library turns its answers into the
//! texts and colours of the panels. No real Grafana takes part.

mod grafana;
mod scene;

mod conventions;
mod incidents;
mod setup;
mod tiles;
