//! Deserializes a section of the program. The target type decides how text is parsed, such as into a number or a list.
//!
//! The deserializers of the crates `config` and `toml` cannot follow the rules of settings. Both ignore
//! `Shop__MaxItems` for a field `max_items`, and `token_file` for `token`. Both reject `48h` for a `Duration` and `a,b`
//! for a list, stop at the first error, and quote the value in it, even a secret.

mod access;
mod deserializer;
mod map_key;
mod untyped;

use std::fmt;

use catga_host::trimmed;
use serde::de::{self, DeserializeOwned, Expected, Unexpected};

pub(crate) use self::untyped::UntypedValues;
use self::untyped::ValueType;
use crate::entry::{SettingKey, SourceEntry, Value};
use crate::reader::{FoundValue, LookupRules, SettingReader};

/// The maximum number of untyped values in a section that are checked for an effect. Each check reads the section.
const PROBES_MAX: usize = 128;

/// Returns the section at `key`. It is only valid if `reader` has no faults afterwards.
pub(crate) fn read<T: DeserializeOwned>(
    reader: &mut SettingReader<'_>,
    key: &SettingKey,
) -> Option<T> {
    reader.untyped = UntypedValues::default();
    loop {
        let mut before = reader.clone();
        let section = read_once(reader, key);
        if section.is_some() || reader.untyped.types.len() == before.untyped.types.len() {
            return section;
        }
        before.untyped.types = std::mem::take(&mut reader.untyped.types);
        *reader = before;
    }
}

/// Checks the section at `key`, and returns a warning for each value that serde has buffered and then ignored.
pub(crate) fn check<T: DeserializeOwned>(
    reader: &mut SettingReader<'_>,
    key: &SettingKey,
) -> Vec<String> {
    if read::<T>(reader, key).is_none() || reader.untyped.keys.len() > PROBES_MAX {
        return Vec::new();
    }
    let is_ignored = |probe: &&SettingKey| {
        let mut trial = SettingReader::new(reader.entries);
        trial.untyped.types.clone_from(&reader.untyped.types);
        trial.untyped.probe = Some((*probe).clone());
        read_once::<T>(&mut trial, key).is_some()
    };
    let ignored = reader.untyped.keys.iter().filter(is_ignored);
    let entries =
        ignored.flat_map(|key| reader.entries.iter().filter(move |entry| entry.key == *key));
    let warning = |SourceEntry { key, origin, .. }: &SourceEntry| {
        format!(
            "{origin}: `{key}` has no effect; remove it, or write the exact name of a field, with each `_`"
        )
    };
    entries.map(warning).collect()
}

fn read_once<T: DeserializeOwned>(reader: &mut SettingReader<'_>, key: &SettingKey) -> Option<T> {
    SettingDeserializer::new(reader, key.clone(), false).run(|place| T::deserialize(place)).ok()
}

/// Deserializes one node of the settings tree: a value or a section.
struct SettingDeserializer<'r, 'a> {
    reader: &'r mut SettingReader<'a>,
    key: SettingKey,
    rules: LookupRules,
    /// Set after the first lookup, and from the start for a list item.
    found: Option<FoundValue>,
}

#[derive(Debug)]
enum Error {
    /// The error is already in the reader's `faults`.
    Reported,
    Missing(&'static str),
    Invalid(String),
    /// The text at `address` should have another type.
    Mistyped {
        why: String,
        address: usize,
        wanted: ValueType,
    },
}

impl<'r, 'a> SettingDeserializer<'r, 'a> {
    fn new(reader: &'r mut SettingReader<'a>, key: SettingKey, may_be_file: bool) -> Self {
        let rules = LookupRules { is_secret: key.looks_secret(), may_be_file, keeps_blank: false };
        Self { reader, key, rules, found: None }
    }

    /// Runs `deserialize`, and reports its error with the key and the origin.
    fn run<T>(
        mut self,
        deserialize: impl FnOnce(&mut Self) -> Result<T, Error>,
    ) -> Result<T, Error> {
        deserialize(&mut self).map_err(|error| self.report(&error))
    }

    fn report(&mut self, error: &Error) -> Error {
        if let Error::Mistyped { address, wanted, .. } = error {
            self.reader.untyped.learn(*address, *wanted);
        }
        let key = &self.key;
        match (error, &self.found) {
            (Error::Reported, _) => {}
            (Error::Missing(field), _) => {
                let key = key.child(field);
                let variable = key.variable();
                let fault = format!("`{key}` is not set; set it in the file, or as {variable}");
                self.reader.faults.push(fault);
            }
            // The messages of serde and of the program may quote the value.
            (Error::Invalid(_) | Error::Mistyped { .. }, Some(found)) if found.is_hidden => {
                self.reader.invalid(found, "its type does not accept it");
            }
            (Error::Invalid(why) | Error::Mistyped { why, .. }, Some(found)) => {
                self.reader.invalid(found, why);
            }
            (Error::Invalid(why) | Error::Mistyped { why, .. }, None) => {
                let mut listed = self.reader.listing.iter();
                let has_secret = listed.any(|setting| {
                    setting.is_hidden() && SettingKey::parse(&setting.path).is_in(key)
                });
                let why = if has_secret { "its type does not accept its values" } else { why };
                self.reader.faults.push(format!("`{key}` is invalid: {why}"));
            }
        }
        Error::Reported
    }

    /// True if a source has a value for exactly this key.
    fn has_value(&self) -> bool {
        let file = self.rules.may_be_file.then(|| self.key.of_file());
        let is_here =
            |entry: &SourceEntry| entry.key == self.key || Some(&entry.key) == file.as_ref();
        self.found.is_some() || self.entries().any(is_here)
    }

    fn is_set(&self) -> bool {
        self.has_value() || self.entries().any(|entry| entry.key.is_in(&self.key))
    }

    fn entries(&self) -> impl Iterator<Item = &SourceEntry> {
        self.reader.entries.iter().filter(|entry| !entry.is_blank_variable())
    }

    /// The keys directly in this section, preferring the file's spelling.
    fn children(&self) -> Vec<SettingKey> {
        let mut children = Vec::new();
        for entry in self.entries().filter(|entry| entry.key.is_in(&self.key)) {
            let child = entry.key.names.get(self.key.names.len()).map(|name| self.key.child(name));
            children.extend(child.filter(|child| !children.contains(child)));
        }
        children
    }

    /// Reports map keys in the file that differ only in case, `_` or `-`, since they would merge into one entry.
    fn reject_merged_keys(&mut self) {
        let mut seen: Vec<(SettingKey, &String)> = Vec::new();
        let entries = self.reader.entries;
        for SourceEntry { key, origin, .. } in
            entries.iter().filter(|entry| entry.key.is_in(&self.key))
        {
            let Some(name) = key.names.get(self.key.names.len()) else { continue };
            if !matches!(origin, crate::Origin::File(..))
                || seen.iter().any(|(_, known)| *known == name)
            {
                continue;
            }
            let child = self.key.child(name);
            if let Some((_, first)) = seen.iter().find(|(other, _)| *other == child) {
                self.reader.faults.push(format!(
                    "{origin}: `{}` has the keys `{first}` and `{name}`, which differ only in case, `_` or `-`; \
                     rename one, or use an array of tables",
                    self.key
                ));
            }
            seen.push((child, name));
        }
    }

    /// Returns the section of the enum variant that the highest-priority source sets, or None if that source names the
    /// variant by a plain value. Settings of other variants in lower sources are overridden.
    fn choose_variant(&mut self) -> Option<SettingKey> {
        let depth = self.key.names.len();
        let is_inside = |entry: &&SourceEntry| entry.key == self.key || entry.key.is_in(&self.key);
        let entries: Vec<_> = self.entries().filter(is_inside).collect();
        let rank = entries.iter().map(|entry| entry.origin.rank()).max()?;
        let (highest, lower): (Vec<&SourceEntry>, Vec<_>) =
            entries.into_iter().partition(|entry| entry.origin.rank() == rank);
        let variant_of = |entry: &SourceEntry| Some(self.key.child(entry.key.names.get(depth)?));
        let variant = if self.found.is_none() { variant_of(highest[0]) } else { None };
        let overridden = lower.into_iter().filter(|entry| variant_of(entry) != variant);
        let overridden: Vec<_> = overridden.map(|entry| entry.key.clone()).collect();
        self.reader.known.extend(overridden);
        variant
    }

    fn value(&mut self) -> Result<FoundValue, Error> {
        if !self.has_value() {
            self.reader.unread.push(self.key.clone());
            return Err(Error::Invalid("it must be a value, not a section".to_owned()));
        }
        if self.found.is_none() {
            self.found = self.reader.find(&self.key, self.rules);
        }
        self.found.clone().ok_or(Error::Reported)
    }

    fn text(&mut self) -> Result<String, Error> {
        let FoundValue { entry, .. } = self.value()?;
        match (&entry.value, &entry.origin) {
            (Value::List(_), _) => {
                Err(Error::Invalid("it must be one value, not a list".to_owned()))
            }
            (value, crate::Origin::Variable(_)) => Ok(trimmed(&value.text()).to_owned()),
            (value, _) => Ok(value.text()),
        }
    }

    /// Parses the value. Reports an invalid value and continues with the default, so that other fields are checked
    /// too.
    fn parse<T: Default>(
        &mut self,
        expected: &str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Result<T, Error> {
        let found = self.value()?;
        Ok(parse(trimmed(&self.text()?)).unwrap_or_else(|| {
            self.reader.invalid(&found, expected);
            T::default()
        }))
    }
}

impl de::Error for Error {
    fn custom<T: fmt::Display>(message: T) -> Self {
        Self::Invalid(message.to_string())
    }

    fn invalid_type(found: Unexpected<'_>, expected: &dyn Expected) -> Self {
        let why = format!("invalid type: {found}, expected {expected}");
        match (found, ValueType::of(expected)) {
            (Unexpected::Str(text), Some(wanted)) => {
                Self::Mistyped { why, address: text.as_ptr().addr(), wanted }
            }
            _ => Self::Invalid(why),
        }
    }

    fn missing_field(field: &'static str) -> Self {
        Self::Missing(field)
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Reported => f.write_str("invalid value"),
            Self::Missing(field) => write!(f, "`{field}` is not set"),
            Self::Invalid(why) | Self::Mistyped { why, .. } => f.write_str(why),
        }
    }
}

impl std::error::Error for Error {}
