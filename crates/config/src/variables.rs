//! Finds the settings among environment variables.

use std::collections::BTreeMap;
use std::ffi::OsString;

use catga_host::{folded_name, visible_name};

use crate::entry::{SettingKey, SourceEntry, Value};
use crate::{Origin, SETTINGS};

pub(crate) type Variables = BTreeMap<String, OsString>;

/// The variable that names the file of settings.
const CONFIG: &str = "CATGA_CONFIG";

/// The variable that holds the jobs of a node. The runtime reads it.
const HOLD: &str = "CATGA_HOLD_JOBS";

/// Returns the variables that name a setting, begin with `CATGA__`, or belong to one of `sections`.
pub(crate) fn entries(
    variables: &Variables,
    sections: &[SettingKey],
    faults: &mut Vec<String>,
) -> Vec<SourceEntry> {
    let mut entries = Vec::new();
    for (name, value) in variables {
        let visible = visible_name(name);
        if visible != name {
            // Never applied: a node that has run without it could be moved to other data or another cluster.
            let is_setting =
                visible == CONFIG || alias(visible).or_else(|| nested(visible, sections)).is_some();
            if is_setting && variables.get(visible) != Some(value) {
                faults.push(format!(
                    "{visible}: the name of the variable has a byte-order mark or blanks (\"{}\"); remove them, \
                     and save the file of variables as UTF-8 without a byte-order mark",
                    name.escape_default()
                ));
            }
            continue;
        }
        let alias = alias(name);
        let is_alias = alias.is_some();
        let Some(key) = alias.or_else(|| nested(name, sections)) else { continue };
        match value.to_str() {
            Some(text) => {
                let value = Value::Text(text.into());
                let origin = Origin::Variable(name.clone());
                entries.push(SourceEntry { key, value, origin, is_alias });
            }
            None => faults.push(format!("{name}: the value is not Unicode; write it in UTF-8")),
        }
    }
    entries
}

/// Returns an error for each variable that resembles `CATGA_CONFIG`, unless `CATGA_CONFIG` is set.
pub(crate) fn misspellings_of_config(variables: &Variables) -> Vec<String> {
    misspellings(variables, CONFIG, "name the file of settings", |name| {
        let stem = ["file", "path", "toml"].iter().find_map(|end| name.strip_suffix(end));
        // `CARGO_CONFIG` has a distance of 2.
        let distance_max = if name.starts_with("catga") { 2 } else { 1 };
        is_within(distance_max, stem.unwrap_or(name), "catgaconfig")
    })
}

/// Returns an error for each variable that resembles `CATGA_HOLD_JOBS`, unless that is set.
pub(crate) fn misspellings_of_hold(variables: &Variables) -> Vec<String> {
    let is_near = |name: &str| is_within(1, name.trim_start_matches("catga"), "holdjobs");
    misspellings(variables, HOLD, "hold jobs", is_near)
}

fn misspellings(all: &Variables, right: &str, aim: &str, is_near: fn(&str) -> bool) -> Vec<String> {
    // A name with invisible characters has an error of its own.
    let plain = all.keys().filter(|name| visible_name(name) == *name);
    let wrong = plain.filter(|name| !all.contains_key(right) && is_near(&folded_name(name)));
    wrong.map(|name| without_effect(name, &format!("to {aim}, set {right}"))).collect()
}

fn without_effect(name: &str, remedy: &str) -> String {
    let name = name.escape_default();
    format!(
        "the variable {name} has no effect; {remedy}. If it has another purpose, unset it or declare it with \
         `Loader::own_variables`"
    )
}

/// Returns an error for each variable that is not read, and resembles that of a `known` setting which no other
/// variable sets. A setting from the code has none, since the program may have read the variable itself.
pub(crate) fn misspellings_of_settings(
    variables: &Variables,
    entries: &[SourceEntry],
    known: &[SettingKey],
) -> Vec<String> {
    let framework = SETTINGS.all().into_iter();
    let framework =
        framework.map(|setting| (SettingKey::parse(setting.path()), setting.variable().to_owned()));
    let all = framework.chain(known.iter().map(|key| (key.clone(), key.variable())));
    let is_unset = |(key, _): &(SettingKey, String)| {
        let of_file = key.of_file();
        let mut given = entries.iter().filter(|entry| !matches!(entry.origin, Origin::File(..)));
        !given.any(|entry| entry.key == *key || entry.key == of_file)
    };
    let unset: Vec<_> = all.filter(is_unset).map(Spellings::of).collect();
    let is_read = |name: &String| {
        entries
            .iter()
            .any(|entry| matches!(&entry.origin, Origin::Variable(variable) if variable == name))
    };
    // Kubernetes sets `NAME_PORT` to such an address for each service.
    let is_of_service = |value: &OsString| value.as_encoded_bytes().starts_with(b"tcp://");
    let unread = variables.iter().filter(|(name, value)| !is_read(name) && !is_of_service(value));
    let unread = unread.filter(|(name, _)| visible_name(name) == *name);
    let error = |(name, _): (&String, _)| {
        let folded = folded_name(name);
        let Spellings { key, variable, .. } = match folded.strip_prefix("catga") {
            Some(rest) => unset
                .iter()
                .find(|setting| rest == setting.folded_variable || rest == setting.folded_key)?,
            None => unset.iter().find(|setting| setting.is_near(&folded))?,
        };
        Some(without_effect(name, &format!("to set `{key}`, name it {variable}")))
    };
    unread.filter_map(error).collect()
}

/// The names of a setting. They are [folded](folded_name) once, since a pod may have thousands of variables.
struct Spellings {
    key: SettingKey,
    variable: String,
    folded_key: String,
    folded_variable: String,
    /// None if a name without `CATGA` is not taken for this setting.
    typos_max: Option<usize>,
}

impl Spellings {
    fn of((key, variable): (SettingKey, String)) -> Self {
        let folded_key = folded_name(&key.names.concat());
        let folded_variable = folded_name(&variable);
        // `POSTGRES_CONNECTION` may belong to the program, but without `Journal__In` the orders stay on the local disk.
        let is_ours = !variable.contains("__") || folded_variable.starts_with("journal");
        // Shorter names are close to those of other programs, as `CLUSTER_ID` is to `CLUSTER_IP`.
        let typos_max = is_ours.then_some(usize::from(folded_variable.len() >= 10));
        Self { key, variable, folded_key, folded_variable, typos_max }
    }

    /// True if the folded `name` was probably meant for this setting.
    fn is_near(&self, name: &str) -> bool {
        self.typos_max.is_some_and(|most| is_within(most, name, &self.folded_variable))
    }
}

/// True if at most `typos` turn `right` into `name`.
pub(crate) fn is_within(typos: usize, name: &str, right: &str) -> bool {
    // Most names differ too much in length. A character has up to four bytes.
    name.len().abs_diff(right.len()) <= typos * if name.is_ascii() { 1 } else { 4 }
        && strsim::osa_distance(name, right) <= typos
}

/// The setting of a short name, such as `PORT` or `ADMIN_TOKEN_FILE`.
fn alias(name: &str) -> Option<SettingKey> {
    if name.contains("__") {
        return None;
    }
    let name = name.to_ascii_uppercase();
    SETTINGS.all().into_iter().find_map(|setting| match name.strip_prefix(setting.variable())? {
        "" => Some(SettingKey::parse(setting.path())),
        "_FILE" if setting.declaration.kind.is_secret() => {
            Some(SettingKey::parse(setting.path()).of_file())
        }
        _ => None,
    })
}

/// Parses a nested name. Only `__` separates names, so `CATGA_PORT` (set by Kubernetes for a service `catga`) is
/// ignored.
fn nested(name: &str, sections: &[SettingKey]) -> Option<SettingKey> {
    let name = name.to_lowercase();
    let path = name.strip_prefix("catga__");
    let key =
        path.unwrap_or(&name).split("__").fold(SettingKey::default(), |key, name| key.child(name));
    let is_in_section =
        key.names.len() > 1 && sections.iter().any(|section| key.is_in(&section.root()));
    (path.is_some() || is_in_section).then_some(key)
}
