//! Files with which Docker Compose starts Grafana's official image beside the cluster.
//!
//! Prometheus listens on 127.0.0.1, which a container in a network of its own cannot reach. So the
//! container uses the host's network, and Grafana's own settings keep it on 127.0.0.1.
//!
//! The image runs as a user of its own, who may not read the cluster's files. Running it as their
//! owner would fail wherever user ids are mapped. So the container gets copies that every user may
//! read. They hold no secret, and the directories above them keep other users of the host out.

use std::fs::{self, Permissions};
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use super::dashboards::HOME_DASHBOARD;
use super::files::{MonitoringPaths, create};
use super::grafana::{self, GrafanaSettings};
use kvraft_config::{ClusterDirectory, replace_file};

/// Grafana of the version whose library the tests use. Unlike version 13.2 and later, it need not
/// download the data source for Prometheus.
const IMAGE: &str = "docker.io/grafana/grafana:12.4.10";

const COMPOSE_FILE: &str = "compose.yaml";

/// Directory that the container mounts. A mount of single files would not show their replacements.
const SHARED_DIRECTORY: &str = "files";
const MOUNT_POINT: &str = "/etc/kvraft";
const SETTINGS_FILE: &str = "grafana.ini";

/// Directory of the image that Grafana may write to.
const DATA_DIRECTORY: &str = "/var/lib/grafana";

/// Container that a user can start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GrafanaContainer {
    pub compose_file: PathBuf,
    /// Address that Grafana will listen on.
    pub address: SocketAddr,
}

impl GrafanaContainer {
    /// Returns `None` if the files do not exist.
    pub fn find(cluster: &ClusterDirectory) -> Option<GrafanaContainer> {
        let directory = MonitoringPaths::of(cluster).container();
        let ini = fs::read_to_string(directory.join(SHARED_DIRECTORY).join(SETTINGS_FILE)).ok()?;
        let address = grafana::address_in(&ini)?;
        Some(GrafanaContainer { compose_file: directory.join(COMPOSE_FILE), address })
    }
}

/// Writes the files for a Grafana that listens on `address`.
pub(crate) fn write(
    paths: &MonitoringPaths,
    address: SocketAddr,
    prometheus: SocketAddr,
) -> io::Result<()> {
    let shared = paths.container().join(SHARED_DIRECTORY);
    let provisioning = shared.join("provisioning");
    let dashboards = shared.join("dashboards");
    for directory in [&shared, &provisioning, &dashboards] {
        create_public(directory)?;
    }
    for directory in grafana::PROVISIONING_DIRECTORIES {
        create_public(&provisioning.join(directory))?;
    }
    for (name, text) in paths.dashboard_texts()? {
        write_public(&dashboards.join(name), &text)?;
    }
    let mounted = Path::new(MOUNT_POINT);
    for (name, text) in grafana::provisioning(prometheus, &mounted.join("dashboards"))? {
        write_public(&provisioning.join(name), &text)?;
    }
    let settings = GrafanaSettings {
        program: None,
        address,
        data: Path::new(DATA_DIRECTORY),
        provisioning: &mounted.join("provisioning"),
        home_dashboard: &mounted.join("dashboards").join(HOME_DASHBOARD),
    };
    write_public(&shared.join(SETTINGS_FILE), &settings.to_ini()?)?;
    replace_file(&paths.container().join(COMPOSE_FILE), compose_text(address).as_bytes())
}

/// The port in the project's name separates clusters of the same name in different homes. The
/// mount's source is relative, so that the cluster's path needs no quoting.
fn compose_text(address: SocketAddr) -> String {
    let port = address.port();
    format!(
        "\
# Grafana with kvraft's dashboards, at http://{address}. `kvctl ops up` rewrites this file.
name: kvraft-grafana-{port}
services:
  grafana:
    image: {IMAGE}
    # Prometheus listens only on the host's loopback address, and so does this Grafana.
    network_mode: host
    environment:
      GF_PATHS_CONFIG: {MOUNT_POINT}/{SETTINGS_FILE}
      # The image sets this variable too, and a variable overrides the file.
      GF_PATHS_PROVISIONING: {MOUNT_POINT}/provisioning
    volumes:
      - type: bind
        source: ./{SHARED_DIRECTORY}
        target: {MOUNT_POINT}
        read_only: true
        bind:
          selinux: z
"
    )
}

fn create_public(directory: &Path) -> io::Result<()> {
    create(directory)?;
    fs::set_permissions(directory, Permissions::from_mode(0o755))
}

fn write_public(path: &Path, text: &str) -> io::Result<()> {
    replace_file(path, text.as_bytes())?;
    fs::set_permissions(path, Permissions::from_mode(0o644))
}
