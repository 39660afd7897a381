//! Finds the settings among environment variables.

use std::collections::BTreeMap;
use std::ffi::OsString;

use crate::Origin;
use crate::entry::{Entry, Key, Value};
use crate::settings::SETTINGS;

pub(crate) type Variables = BTreeMap<String, OsString>;

/// The values of the variables that name a setting, or anything else in `catga` or in one of `sections`.
pub(crate) fn entries(
    variables: &Variables,
    sections: &[Key],
    faults: &mut Vec<String>,
) -> Vec<Entry> {
    let mut entries = Vec::new();
    for (name, value) in variables {
        let alias = alias(name);
        let is_alias = alias.is_some();
        let Some(key) = alias.or_else(|| nested(name, sections)) else { continue };
        match value.to_str() {
            Some(text) => {
                let (value, origin) = (Value::Text(text.into()), Origin::Variable(name.clone()));
                entries.push(Entry { key, value, origin, is_alias });
            }
            None => faults.push(format!("{name}: the value is not Unicode; write it in UTF-8")),
        }
    }
    entries
}

/// The setting of a short name, such as `PORT` or `ADMIN_TOKEN_FILE`.
fn alias(name: &str) -> Option<Key> {
    let name = name.to_ascii_uppercase();
    let mut aliases = SETTINGS.iter().filter(|setting| !setting.variable.contains("__"));
    aliases.find_map(|setting| match name.strip_prefix(setting.variable)? {
        "" => Some(Key::parse(setting.path)),
        "_FILE" if setting.kind.is_secret() => Some(Key::parse(setting.path).of_file()),
        _ => None,
    })
}

/// Only `__` separates names, so `CATGA_PORT`, which Kubernetes sets for a service `catga`, is no setting.
fn nested(name: &str, sections: &[Key]) -> Option<Key> {
    let name = name.to_lowercase();
    let path = name.strip_prefix("catga__");
    let key = path.unwrap_or(&name).split("__").fold(Key::default(), |key, name| key.child(name));
    let is_in_section = key.names.len() > 1 && sections.iter().any(|it| key.is_in(&it.root()));
    (path.is_some() || is_in_section).then_some(key)
}
