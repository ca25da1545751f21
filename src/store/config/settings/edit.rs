//! Changes of single settings, which keep the rest of the file as its user has written it.

use std::fmt;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use serde_json::Value as Json;
use toml_edit::{Array, DocumentMut, Item, Key, Table, TableLike, Value};

use super::{SETTINGS, Setting};
use crate::file::{parse_document, read_text};
use crate::quota::Quota;
use crate::side_files::SideFiles;
use crate::{ClusterConfig, ConfigError, LockedFile, SlowMotion, replace_file};
use kvraft_text::units::{parse_duration, parse_size};

/// New value of one setting, written as `KEY=VALUE`.
#[derive(Clone, Debug)]
pub struct Edit {
    pub setting: &'static Setting,
    /// Parts of the section's name.
    section: Vec<Key>,
    /// `None` restores the default.
    value: Option<Value>,
}

#[derive(Debug, thiserror::Error)]
pub enum EditError {
    #[error("write KEY=VALUE")]
    NoValue,
    #[error(
        "there is no setting `{key}`{}",
        similar.map_or(String::new(), |it| format!("; did you mean `{it}`?"))
    )]
    UnknownKey { key: String, similar: Option<&'static str> },
    /// The file would be invalid after the change.
    #[error("{0}")]
    Invalid(String),
}

impl Edit {
    /// Returns the edit that removes a value. The section of `key` may be left out.
    pub fn unset(key: &str) -> Result<Edit, EditError> {
        let unknown = || EditError::UnknownKey { key: key.to_owned(), similar: similar_key(key) };
        let mut section = Key::parse(key.trim()).map_err(|_| unknown())?;
        let name = section.pop().ok_or_else(unknown)?;
        let setting = Setting::named(name.get()).ok_or_else(unknown)?;
        let usual = setting.section().split_terminator('.');
        match Vec::from_iter(section.iter().map(Key::get))[..] {
            [] => section = usual.map(Key::new).collect(),
            ["node", _] | ["clients", "limits", "users", _] => {}
            ref given if given.iter().copied().eq(usual) => {}
            _ => return Err(unknown()),
        }
        Ok(Edit { setting, section, value: None })
    }

    /// Returns the whole key.
    pub fn key(&self) -> String {
        let section = self.section.iter().map(|part| format!("{}.", Key::new(part.get())));
        String::from_iter(section) + self.setting.name()
    }

    /// False if it restores the default.
    pub fn has_value(&self) -> bool {
        self.value.is_some()
    }

    /// Returns `config` with this change. It does not compare the settings with each other.
    pub fn apply(&self, config: &ClusterConfig) -> Result<ClusterConfig, EditError> {
        let mut document = config.to_commented_toml().parse().map_err(invalid)?;
        self.write(&mut document)?;
        from_document(&document)
    }

    fn write(&self, document: &mut DocumentMut) -> Result<(), EditError> {
        let mut table: &mut dyn TableLike = document.as_table_mut();
        for part in &self.section {
            let mut new = Table::new();
            new.set_implicit(true);
            let section = table.entry(part.get()).or_insert(Item::Table(new));
            let no_section = || invalid(format!("`{}` is not a section", part.get()));
            table = section.as_table_like_mut().ok_or_else(no_section)?;
        }
        // The comment above a key belongs to it, so a key with a default stays in the file.
        let is_common = self.key() == self.setting.key;
        let default = || super::as_toml(&self.setting.default_value()).parse().ok();
        let value = self.value.clone().or_else(|| default().filter(|_| is_common));
        let name = self.setting.name();
        match (value, table.get_mut(name).and_then(Item::as_value_mut)) {
            (Some(mut value), Some(old)) => {
                *value.decor_mut() = old.decor().clone();
                *old = value;
            }
            (Some(value), None) => _ = table.insert(name, Item::Value(value)),
            (None, _) => remove(table, name),
        }
        Ok(())
    }
}

/// Removes a key. One below a comment becomes a comment too, because both would go together.
fn remove(table: &mut dyn TableLike, name: &str) {
    if let Some(mut key) = table.key_mut(name)
        && let Some(above) = key.leaf_decor().prefix().and_then(|prefix| prefix.as_str())
        && above.contains('#')
    {
        let commented = format!("{above}# ");
        key.leaf_decor_mut().set_prefix(commented);
    } else {
        table.remove(name);
    }
}

impl FromStr for Edit {
    type Err = EditError;

    fn from_str(text: &str) -> Result<Edit, EditError> {
        let (key, value) = text.split_once('=').ok_or(EditError::NoValue)?;
        let edit = Edit::unset(key)?;
        // The file accepts a unit such as `Gb`, so that stored settings open.
        if edit.setting.key == "storage.quota" && value.contains('b') {
            value.trim().trim_matches(['"', '\'']).parse::<Quota>().map_err(invalid)?;
        }
        Ok(Edit { value: Some(parse_value(edit.setting, value.trim())), ..edit })
    }
}

fn similar_key(key: &str) -> Option<&'static str> {
    let name = key.rsplit('.').next()?;
    let distance = |setting: &Setting| match setting.name().starts_with(name) && name.len() > 3 {
        true => 1,
        false => strsim::levenshtein(name, setting.name()),
    };
    let closest = SETTINGS.iter().min_by_key(|setting| distance(setting))?;
    (distance(closest) <= 1 + name.len() / 3).then_some(closest.key)
}

/// Reads a value as people type it: a shell removes the quotes of a text, a list may have only
/// commas, and a time or a size may have its unit.
fn parse_value(setting: &Setting, text: &str) -> Value {
    let as_toml = text.parse::<Value>().ok();
    let number = match setting.name().rsplit('_').next() {
        _ if as_toml.is_some() => None,
        Some("millis") => parse_duration(text).ok().map(|time| time.as_millis()),
        Some("seconds") => parse_duration(text).ok().map(|time| time.as_secs().into()),
        Some("bytes") => parse_size(text).ok().map(|size| size as u128),
        Some("slow") => text.parse().ok().map(|SlowMotion(factor)| factor.into()),
        _ => None,
    };
    if let Some(number) = number.and_then(|it| i64::try_from(it).ok()) {
        return number.into();
    }
    match setting.default_value() {
        Json::String(_) => as_toml.filter(Value::is_str).unwrap_or_else(|| text.into()),
        Json::Array(_) => as_toml
            .filter(Value::is_array)
            .unwrap_or_else(|| Array::from_iter(text.split_terminator(',').map(str::trim)).into()),
        _ => as_toml.unwrap_or_else(|| text.into()),
    }
}

fn from_document(document: &DocumentMut) -> Result<ClusterConfig, EditError> {
    toml::from_str(&document.to_string()).map_err(|error| invalid(error.message()))
}

fn invalid(why: impl fmt::Display) -> EditError {
    EditError::Invalid(why.to_string())
}

/// A `cluster.toml` with changes that are not saved yet.
pub struct EditedFile {
    path: PathBuf,
    document: DocumentMut,
    side_files: SideFiles,
    /// True if `document` has got the values of the side files.
    replaces_side_files: bool,
    /// Keeps two commands from losing each other's changes.
    _lock: LockedFile,
}

impl EditedFile {
    /// Reads the file. Its values may be wrong, because an edit can correct them.
    pub fn open(path: &Path) -> Result<EditedFile, ConfigError> {
        let unwritable = |source| ConfigError::Unwritable { path: path.to_owned(), source };
        let lock = File::create(path.with_extension("toml.lock")).map_err(unwritable)?;
        lock.lock().map_err(unwritable)?;
        let side_files = SideFiles::beside(path)?;
        let document = parse_document(path, &read_text(path)?)?;
        Ok(EditedFile {
            path: path.to_owned(),
            document,
            side_files,
            replaces_side_files: false,
            _lock: LockedFile(lock),
        })
    }

    /// Applies `edits`, and returns the settings that result.
    pub fn change(&mut self, edits: &[Edit]) -> Result<ClusterConfig, EditError> {
        // Other edits leave the file readable for a supervisor that needs the side files.
        if edits.iter().any(|edit| edit.setting.is_new()) {
            self.absorb_side_files();
        }
        edits.iter().try_for_each(|edit| edit.write(&mut self.document))?;
        let mut complete = self.document.clone();
        self.side_files.add_to(&mut complete);
        let config = from_document(&complete)?;
        config.validate().map_err(invalid)?;
        Ok(config)
    }

    pub(super) fn absorb_side_files(&mut self) {
        self.replaces_side_files = true;
        self.side_files.add_to(&mut self.document);
    }

    pub fn save(self) -> Result<(), ConfigError> {
        replace_file(&self.path, self.document.to_string().as_bytes())
            .map_err(|source| ConfigError::Unwritable { path: self.path.clone(), source })?;
        if self.replaces_side_files { self.side_files.remove() } else { Ok(()) }
    }
}
