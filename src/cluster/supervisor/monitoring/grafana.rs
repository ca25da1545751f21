//! Settings of Grafana, and the places in which its packages keep their files.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use super::Sidecar;
use kvraft_host::process::path_search::first_program;

/// Plugins that some version of Grafana up to 13.2 downloads when it starts. The dashboards need
/// none of them. `preinstall_disabled` would cover later versions too, but also the Prometheus data
/// source, which is such a plugin since 13.2.
const UNUSED_PLUGINS: [&str; 18] = [
    "elasticsearch",
    "grafana-advisor-app",
    "grafana-exploretraces-app",
    "grafana-lokiexplore-app",
    "grafana-metricsdrilldown-app",
    "grafana-pathfinder-app",
    "grafana-postgresql-datasource",
    "grafana-pyroscope-app",
    "grafana-pyroscope-datasource",
    "influxdb",
    "jaeger",
    "loki",
    "mssql",
    "mysql",
    "opentsdb",
    "stackdriver",
    "tempo",
    "zipkin",
];

/// Home directory of Grafana's Debian and RPM packages, and the directory to which they move the
/// bundled plugins. Only their systemd unit tells Grafana about the latter.
const PACKAGE_HOME: &str = "/usr/share/grafana";
const PACKAGE_PLUGINS: &str = "/var/lib/grafana/plugins-bundled";

/// Settings that are the same for every cluster.
///
/// Any user of this machine may view the dashboards. Basic authentication would accept Grafana's
/// default account, admin:admin.
const FIXED_SETTINGS: &str = "\
[auth.anonymous]
enabled = true
org_role = Viewer
[auth.basic]
enabled = false
[auth]
disable_login_form = true
[analytics]
reporting_enabled = false
check_for_updates = false
check_for_plugin_updates = false
[news]
news_feed_enabled = false
[security]
disable_gravatar = true
[snapshots]
external_enabled = false
[log]
mode = console
level = warn
";

/// Directories of the provisioning. Grafana logs an error for each one that is missing.
pub const PROVISIONING_DIRECTORIES: [&str; 5] =
    ["alerting", "dashboards", "datasources", "notifiers", "plugins"];

/// Settings of one cluster's Grafana.
pub struct GrafanaSettings<'a> {
    /// `None` in a container.
    pub program: Option<&'a Path>,
    pub address: SocketAddr,
    pub data: &'a Path,
    pub provisioning: &'a Path,
    pub home_dashboard: &'a Path,
}

impl GrafanaSettings<'_> {
    /// Returns the text of `grafana.ini`.
    pub fn to_ini(&self) -> io::Result<String> {
        let bundled_plugins = if self.program.is_some_and(has_moved_plugins) {
            format!("bundled_plugins = {PACKAGE_PLUGINS}\n")
        } else {
            String::new()
        };
        // The fixed domain prevents DNS rebinding.
        Ok(format!(
            "[paths]\n\
             data = {data}\n\
             logs = {logs}\n\
             plugins = {plugins}\n\
             {bundled_plugins}\
             provisioning = {provisioning}\n\
             [server]\n\
             http_addr = {ip}\n\
             http_port = {port}\n\
             domain = {ip}\n\
             enforce_domain = true\n\
             [dashboards]\n\
             default_home_dashboard_path = {home_dashboard}\n\
             [plugins]\n\
             disable_plugins = {unused_plugins}\n\
             preinstall_auto_update = false\n\
             plugin_admin_enabled = false\n\
             public_key_retrieval_disabled = true\n\
             {FIXED_SETTINGS}",
            data = ini_text(self.data)?,
            logs = ini_text(&self.data.join("log"))?,
            plugins = ini_text(&self.data.join("plugins"))?,
            provisioning = ini_text(self.provisioning)?,
            ip = self.address.ip(),
            port = self.address.port(),
            home_dashboard = ini_text(self.home_dashboard)?,
            unused_plugins = UNUSED_PLUGINS.join(","),
        ))
    }
}

/// Returns the path and the text of each file of the provisioning.
pub fn provisioning(
    prometheus: SocketAddr,
    dashboards: &Path,
) -> io::Result<[(&'static str, String); 2]> {
    let source = format!(
        "apiVersion: 1\ndatasources:\n  - name: kvraft\n    type: prometheus\n    \
         access: proxy\n    url: http://{prometheus}\n    isDefault: true\n    jsonData:\n      \
         timeInterval: 1s\n"
    );
    let provider = format!(
        "apiVersion: 1\nproviders:\n  - name: kvraft\n    folder: kvraft\n    type: file\n    \
         options:\n      path: {}\n",
        yaml_text(dashboards)?
    );
    Ok([("datasources/kvraft.yaml", source), ("dashboards/kvraft.yaml", provider)])
}

/// Returns the address in a text from [`GrafanaSettings::to_ini`].
pub fn address_in(ini: &str) -> Option<SocketAddr> {
    let value =
        |key: &str| ini.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(" = "));
    Some(SocketAddr::new(value("http_addr")?.parse().ok()?, value("http_port")?.parse().ok()?))
}

/// Returns the installed Grafana. Its packages put their commands into `/usr/sbin`, which is not on
/// the PATH of Debian's users.
pub fn find_grafana() -> Option<PathBuf> {
    first_program(Sidecar::Grafana.programs()).or_else(|| server_in(Path::new(PACKAGE_HOME)))
}

/// Returns the server for which `program` stands. The commands of Grafana's packages are scripts
/// that evaluate their arguments again, so they break a path with a space or a quote.
pub fn server(program: &Path) -> PathBuf {
    // A program of another name is the user's own script, or a launcher.
    let is_command =
        |path: &PathBuf| Sidecar::Grafana.programs().iter().any(|it| path.ends_with(it));
    let command = program.canonicalize().ok().filter(is_command);
    let home = command.and_then(|command| home_beside(&command));
    home.and_then(|home| server_in(&home)).unwrap_or_else(|| program.to_owned())
}

fn server_in(home: &Path) -> Option<PathBuf> {
    first_program([home.join("bin/grafana"), home.join("bin/grafana-server")])
}

/// Returns the directory with Grafana's defaults and web pages: beside the `bin` of an unpacked
/// archive, or where packages and containers install it.
pub fn home(program: &Path) -> Option<PathBuf> {
    let resolved = program.canonicalize().ok();
    let beside = resolved.and_then(|it| home_beside(&it)).or_else(|| home_beside(program));
    let usual = [PACKAGE_HOME, "/usr/local/share/grafana"].map(PathBuf::from);
    beside.or_else(|| usual.into_iter().find(|it| is_home(it)))
}

fn home_beside(program: &Path) -> Option<PathBuf> {
    let above = program.parent()?.parent()?;
    [above.to_owned(), above.join("share/grafana")].into_iter().find(|it| is_home(it))
}

fn is_home(directory: &Path) -> bool {
    directory.join("conf/defaults.ini").is_file()
}

/// True if `program` would download the Prometheus data source although its package has it.
fn has_moved_plugins(program: &Path) -> bool {
    home(program).is_some_and(|home| home == Path::new(PACKAGE_HOME))
        && Path::new(PACKAGE_PLUGINS).join("prometheus").is_dir()
}

/// Quotes a path for a YAML file that Grafana reads. JSON strings are valid YAML. Grafana treats
/// `$` as the beginning of a variable unless it is doubled.
fn yaml_text(path: &Path) -> io::Result<String> {
    Ok(serde_json::to_string(&path.display().to_string().replace('$', "$$"))?)
}

/// Quotes a path for `grafana.ini`. Between quotation marks that the path does not contain, `#`,
/// `;` and other quotes have no special meaning.
fn ini_text(path: &Path) -> io::Result<String> {
    let path = path.display().to_string();
    let mark = ["`", "\"\"\""].into_iter().find(|mark| !path.contains(mark));
    let mark = mark.ok_or_else(|| io::Error::other("cannot quote the path for Grafana"))?;
    Ok(format!("{mark}{path}{mark}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_quoted_for_the_yaml_files_of_grafana() {
        let yaml = |path: &str| yaml_text(Path::new(path)).unwrap();
        assert_eq!(yaml("/a b: [c] 'd' \"e\" $HOME"), r#""/a b: [c] 'd' \"e\" $$HOME""#);
    }

    #[test]
    fn a_path_is_quoted_with_marks_that_it_does_not_contain() {
        let ini = |path: &str| ini_text(Path::new(path)).unwrap();
        assert_eq!(ini("/a #b;c \"d\""), "`/a #b;c \"d\"`");
        assert_eq!(ini("/a`b"), "\"\"\"/a`b\"\"\"");
        assert!(ini_text(Path::new("/`\"\"\"")).is_err());
    }
}
