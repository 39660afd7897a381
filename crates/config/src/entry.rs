//! A common representation of the values from all sources.

use std::fmt;

use catga_host::trimmed;

use crate::Origin;

/// The path of a setting. Names are compared ignoring case, `_` and `-`, so `Nats__TlsCa` equals `nats.tls_ca`.
#[derive(Clone, Debug, Default)]
pub(crate) struct SettingKey {
    /// The names as they are written.
    pub(crate) names: Vec<String>,
    folded: Vec<String>,
}

impl SettingKey {
    pub(crate) fn parse(path: &str) -> Self {
        path.split('.').fold(Self::default(), |key, name| key.child(name))
    }

    pub(crate) fn child(&self, name: &str) -> Self {
        let mut child = self.clone();
        child.names.push(name.to_owned());
        child.folded.push(folded(name));
        child
    }

    /// Returns the `…_file` key, whose value names a file that holds this setting.
    pub(crate) fn of_file(&self) -> Self {
        let mut key = self.clone();
        key.names.last_mut().into_iter().for_each(|name| name.push_str("_file"));
        key.folded.last_mut().into_iter().for_each(|name| name.push_str("file"));
        key
    }

    /// Its nested variable, such as `CATGA__SHOP__FEE`.
    pub(crate) fn variable(&self) -> String {
        format!("CATGA__{}", self.names.join("__").to_uppercase().replace('-', "_"))
    }

    /// The key of the outermost section.
    pub(crate) fn root(&self) -> Self {
        self.names.iter().take(1).fold(Self::default(), |key, name| key.child(name))
    }

    /// True if this is `section`, or is in it.
    pub(crate) fn is_in(&self, section: &Self) -> bool {
        self.folded.starts_with(&section.folded)
    }

    /// The edit distance between two keys.
    pub(crate) fn distance(&self, other: &Self) -> usize {
        strsim::osa_distance(&self.folded.join("."), &other.folded.join("."))
    }

    pub(crate) fn has_last_name_of(&self, other: &Self) -> bool {
        self.folded.last() == other.folded.last()
    }

    /// True if the name suggests a secret, regardless of the field's type.
    pub(crate) fn looks_secret(&self) -> bool {
        let words = ["secret", "password", "passphrase", "token", "key", "credential"];
        self.folded.iter().any(|name| words.iter().any(|word| name.contains(word)))
    }
}

fn folded(name: &str) -> String {
    name.to_lowercase().replace(['_', '-'], "")
}

/// Returns the variant that matches `name`, ignoring case, `_` and `-`. Falls back to `name`.
pub(crate) fn variant_name<'n>(name: &'n str, variants: &[&'n str]) -> &'n str {
    let same = variants.iter().copied().filter(|variant| folded(variant) == folded(name));
    let nearest =
        same.min_by_key(|candidate| (*candidate != name, !candidate.eq_ignore_ascii_case(name)));
    nearest.unwrap_or(name)
}

impl PartialEq for SettingKey {
    fn eq(&self, other: &Self) -> bool {
        self.folded == other.folded
    }
}

impl fmt::Display for SettingKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.names.join("."))
    }
}

/// One value of one source. It has no `Debug`, since it may be a secret.
#[derive(Clone)]
pub(crate) struct SourceEntry {
    pub(crate) key: SettingKey,
    pub(crate) value: Value,
    pub(crate) origin: Origin,
    /// True for a variable with a short name, such as `DRAIN_WAIT`.
    pub(crate) is_alias: bool,
}

#[derive(Clone, PartialEq)]
pub(crate) enum Value {
    /// A string of TOML, or the value of a variable.
    Text(String),
    /// A number or a boolean of TOML.
    Literal(String),
    /// A TOML array of scalars.
    List(Vec<Value>),
}

impl Value {
    /// The value in the text form of a variable.
    pub(crate) fn text(&self) -> String {
        match self {
            Self::Text(text) | Self::Literal(text) => text.clone(),
            Self::List(items) => items.iter().map(Self::text).collect::<Vec<_>>().join(","),
        }
    }
}

impl SourceEntry {
    /// A blank variable counts as unset.
    pub(crate) fn is_blank_variable(&self) -> bool {
        matches!(self.origin, Origin::Variable(_)) && trimmed(&self.value.text()).is_empty()
    }
}
