//! Tests of the catalog, and of the edits.

use std::collections::BTreeSet;
use std::fs;

use super::*;

const MANUAL: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/settings.md");

/// Heading after which the page is generated.
const REFERENCE: &str = "## All settings\n";

fn config() -> ClusterConfig {
    ClusterConfig::new(ClusterName::default(), 3)
}

fn edited(text: &str, edits: &[Edit]) -> Result<String, EditError> {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("cluster.toml");
    fs::write(&path, text).unwrap();
    let mut file = EditedFile::open(&path).unwrap();
    file.change(edits)?;
    file.save().unwrap();
    Ok(fs::read_to_string(path).unwrap())
}

/// serde names every field of a section when it meets an unknown one.
#[test]
fn the_catalog_has_exactly_the_fields_of_the_types() {
    let mut fields = BTreeSet::new();
    let mut sections = vec![String::new()];
    while let Some(section) = sections.pop() {
        let error = toml::from_str::<ClusterConfig>(&format!("{section}unknown = 1")).unwrap_err();
        let Some(names) = error.message().strip_prefix("unknown field `unknown`") else {
            fields.insert(section.trim_end_matches('.').to_owned());
            continue;
        };
        sections.extend(names.split('`').skip(1).step_by(2).map(|it| format!("{section}{it}.")));
    }
    let keys = SETTINGS.iter().map(|setting| setting.key).chain(["node", "clients.limits.users"]);
    assert_eq!(fields, keys.map(str::to_owned).collect());
    assert_eq!(BTreeSet::from_iter(SETTINGS.iter().map(Setting::name)).len(), SETTINGS.len());
}

#[test]
fn every_example_is_valid_and_no_other_setting_lacks_a_value() {
    for Current { setting, value, .. } in current(&config()) {
        assert_eq!(value.is_null(), setting.example.is_some(), "{}", setting.key);
        let Some(example) = setting.example else { continue };
        let edit: Edit = format!("{}={example}", setting.key).parse().unwrap();
        let regions = Some("eu=1,us=1,ap=1".parse().unwrap());
        let changed = edit.apply(&ClusterConfig { regions, ..config() }).unwrap();
        assert_eq!(changed.validate(), Ok(()));
        assert_eq!(as_toml(&setting.value_in(&all_values(&changed))), example);
    }
}

#[test]
fn an_edit_keeps_comments_and_the_users_layout() {
    let text = "name = 'a' # mine\nid = 1\nnodes = 3\nstorage.keep_entries = 5 # few\n\n\
                # quick\n[timings]\n# was 50\nheartbeat_millis   = 40\n";
    let edits = ["keep_entries=6", "timings.heartbeat_millis=20ms", "node.2.keep_bytes=1KiB"];
    let expected = text.replace("= 5 #", "= 6 #").replace("40", "20");
    let changed = edited(text, &edits.map(|it| it.parse().unwrap())).unwrap();
    assert_eq!(changed, expected + "\n[node.2]\nkeep_bytes = 1024\n");

    let unset = ["heartbeat_millis", "node.2.keep_bytes"].map(|it| Edit::unset(it).unwrap());
    let restored = edited(&changed, &unset).unwrap();
    assert!(restored.contains("# was 50\nheartbeat_millis   = 50\n"), "{restored}");
    assert!(!restored.contains("keep_bytes"), "{restored}");
}

#[test]
fn values_need_no_quotes_or_brackets() {
    for (edit, key, expected) in [
        ("history=1000", "storage.history", r#""1000""#),
        ("quota = '8GiB'", "storage.quota", r#""8GiB""#),
        ("allowed_hosts=a.example, b", "clients.allowed_hosts", r#"["a.example", "b"]"#),
        ("ttl_seconds=2m", "clients.tokens.ttl_seconds", "120"),
        ("clients.limits.users.'a.b'.watches=3", r#"clients.limits.users."a.b".watches"#, "3"),
    ] {
        let edit: Edit = edit.parse().unwrap();
        assert_eq!(edit.key(), key);
        let all = current(&edit.apply(&config()).unwrap());
        assert_eq!(as_toml(&all.iter().find(|it| it.key == key).unwrap().value), expected);
    }
}

#[test]
fn the_limits_on_requests_are_checked() {
    let apply = |text: &str, config: &ClusterConfig| {
        let changed = text.parse::<Edit>()?.apply(config)?;
        changed.validate().map(|()| changed.requests).map_err(EditError::Invalid)
    };
    assert_eq!(apply("max_request_bytes=10MiB", &config()).unwrap().max_request_bytes, 10 << 20);
    assert_eq!(apply("requests.max_txn_ops=999999", &config()).unwrap().max_txn_ops, 999_999);
    for wrong in
        ["max_request_bytes=11MiB", "max_txn_ops=0", "max_txn_ops=x", "node.1.max_txn_ops=5"]
    {
        assert!(apply(wrong, &config()).is_err(), "{wrong}");
    }
    let byzantine = ClusterConfig { consensus: kvraft_core_api::Algorithm::Bft, ..config() };
    assert!(apply("max_txn_ops=129", &byzantine).is_err());
}

#[test]
fn the_manual_lists_the_catalog() {
    let mut table = "\n| key | default | meaning |\n|---|---|---|\n".to_owned();
    for setting in SETTINGS {
        let default = match setting.default_value() {
            Value::Null => String::new(),
            Value::String(text) => format!("`{text}`"),
            value => format!("`{value}`"),
        };
        let limit = if setting.change == Change::Never { " It never changes." } else { "" };
        table += &format!("| `{}` | {default} | {}{limit} |\n", setting.key, setting.meaning);
    }
    let page = fs::read_to_string(MANUAL).unwrap();
    let (guide, listed) = page.split_once(REFERENCE).unwrap();
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        fs::write(MANUAL, [guide, REFERENCE, &table].concat()).unwrap();
    } else {
        assert_eq!(listed, table, "UPDATE_GOLDENFILES=1 rewrites the table");
    }
}
