//! Chooses the value of each setting among the sources, and collects errors and the listing.

use std::fmt;

use catga_host::trimmed;

use crate::entry::{SettingKey, SourceEntry, Value};
use crate::kind::{BYTES, Declaration, TIME, ValueKind, parse_duration};
use crate::listed_setting::HIDDEN;
use crate::section::UntypedValues;
use crate::{ListedSetting, Origin, file};

#[derive(Clone)]
pub(crate) struct SettingReader<'a> {
    pub(crate) entries: &'a [SourceEntry],
    /// The keys of all settings that were looked for.
    pub(crate) known: Vec<SettingKey>,
    /// The sections whose keys cannot be checked, because an error stopped their deserialization.
    pub(crate) unread: Vec<SettingKey>,
    pub(crate) listing: Vec<ListedSetting>,
    pub(crate) faults: Vec<String>,
    pub(crate) untyped: UntypedValues,
}

/// The effective value of a setting.
#[derive(Clone)]
pub(crate) struct FoundValue {
    pub(crate) entry: SourceEntry,
    pub(crate) is_hidden: bool,
}

impl<'a> SettingReader<'a> {
    pub(crate) fn new(entries: &'a [SourceEntry]) -> Self {
        let known = Vec::new();
        let unread = Vec::new();
        let untyped = UntypedValues::default();
        Self { entries, known, unread, listing: Vec::new(), faults: Vec::new(), untyped }
    }

    /// Returns the value of a framework setting, if it follows the rules of its kind.
    pub(crate) fn setting(&mut self, setting: &Declaration) -> Option<FoundValue> {
        let key = SettingKey::parse(setting.path);
        let kind = setting.kind;
        let rules = LookupRules {
            is_secret: kind.is_secret(),
            may_be_file: kind.is_secret(),
            keeps_blank: kind == ValueKind::Secret || setting.is_protection,
        };
        let Some(mut found) = self.find(&key, rules) else {
            let value = (!setting.default.is_empty()).then(|| setting.default.to_owned());
            let path = key.to_string();
            let overridden = Vec::new();
            self.listing.push(ListedSetting { path, value, origin: None, overridden });
            return None;
        };
        let text = found.entry.value.text();
        if setting.is_protection && trimmed(&text).is_empty() {
            self.faults.push(format!(
                "{}: `{key}` is blank, and the server would run without this protection; set a value, or remove \
                 the setting",
                found.entry.origin
            ));
            return None;
        }
        if kind == ValueKind::List {
            file::parse_array(&mut found.entry.value)
                .map_err(|why| self.invalid(&found, why))
                .ok()?;
        }
        kind.check(&found.entry).map_err(|why| self.invalid(&found, why)).ok()?;
        Some(found)
    }

    /// Finds and lists the value of `key` in the source with the highest rank.
    pub(crate) fn find(&mut self, key: &SettingKey, rules: LookupRules) -> Option<FoundValue> {
        let file_key = rules.may_be_file.then(|| key.of_file());
        let is_file = |entry: &SourceEntry| Some(&entry.key) == file_key.as_ref();
        self.known.extend([key.clone()].into_iter().chain(file_key.clone()));
        let counts = |entry: &&SourceEntry| {
            if entry.key == *key {
                rules.keeps_blank || !entry.is_blank_variable()
            } else {
                is_file(entry) && !entry.is_blank_variable()
            }
        };
        let mut all = Vec::<&SourceEntry>::new();
        for entry in self.entries.iter().filter(counts) {
            all.insert(
                all.partition_point(|other| other.origin.rank() >= entry.origin.rank()),
                entry,
            );
        }
        let (first, others) = all.split_first()?;
        let (rivals, overridden): (Vec<&SourceEntry>, _) =
            others.iter().copied().partition(|other| other.origin.rank() == first.origin.rank());
        for rival in
            rivals.iter().filter(|rival| rival.key != first.key || rival.value != first.value)
        {
            let first = &first.origin;
            let rival = &rival.origin;
            self.faults
                .push(format!("{first} and {rival} give `{key}` different values; remove one"));
        }
        // A URL may have a password before `@`, or in its query.
        let is_hidden = rules.is_secret
            || all.iter().any(|entry| is_file(entry) || entry.value.text().contains(['@', '=']));
        let shown = |entry: &SourceEntry| match trimmed(&entry.value.text()) {
            _ if is_hidden => HIDDEN.to_owned(),
            text => text.to_owned(),
        };
        self.listing.push(ListedSetting {
            path: key.to_string(),
            value: Some(shown(first)),
            origin: Some(first.origin.clone()),
            overridden: overridden
                .iter()
                .map(|entry| (entry.origin.clone(), shown(entry)))
                .collect(),
        });
        let mut entry = SourceEntry { key: key.clone(), ..SourceEntry::clone(first) };
        if is_file(first) {
            entry.value = Value::Text(self.read_secret(first)?);
        }
        Some(FoundValue { entry, is_hidden })
    }

    fn read_secret(&mut self, entry: &SourceEntry) -> Option<String> {
        // The error omits the path, where the secret itself may have been written by mistake.
        let why = match file::read(trimmed(&entry.value.text()).as_ref()) {
            Ok(text) if trimmed(&text).is_empty() => "it is blank".to_owned(),
            Ok(text) => return Some(text.trim_end_matches(['\r', '\n']).to_owned()),
            Err(error) => error.to_string(),
        };
        self.faults
            .push(format!("{}: cannot read the file of `{}`: {why}", entry.origin, entry.key));
        None
    }

    pub(crate) fn invalid(&mut self, found: &FoundValue, why: impl fmt::Display) {
        let SourceEntry { key, value, origin, .. } = &found.entry;
        self.faults.push(if found.is_hidden {
            format!("{origin}: `{key}` is invalid: {why}")
        } else {
            format!("{origin}: `{key}` is `{}`: {why}", trimmed(&value.text()))
        });
    }

    /// Reports the values that no setting has read. If `sections` is given, values outside them are only listed.
    pub(crate) fn reject_unknown(&mut self, sections: Option<&[SettingKey]>) {
        for entry in self.entries {
            let SourceEntry { key, origin, .. } = entry;
            if self.known.contains(key) || self.unread.iter().any(|section| key.is_in(section)) {
                continue;
            }
            let is_near = |section: &SettingKey| section.root().distance(&key.root()) <= 1;
            if key.names.len() > 1 && sections.is_some_and(|all| !all.iter().any(is_near)) {
                let path = key.to_string();
                let origin = Some(origin.clone());
                let value = Some(HIDDEN.to_owned());
                let overridden = Vec::new();
                self.listing.push(ListedSetting { path, value, origin, overridden });
                continue;
            }
            let mut hint = self.hint(key);
            if matches!(origin, Origin::Variable(name) if !name.to_uppercase().starts_with("CATGA__"))
            {
                hint.push_str("; if the program reads it, declare it with `Loader::own_variables`");
            }
            self.faults.push(format!("{origin}: there is no setting `{key}`; {hint}"));
        }
    }

    fn hint(&self, key: &SettingKey) -> String {
        if let Some(inner) = self.known.iter().find(|known| known.is_in(key)) {
            return format!("it is a section, with settings such as `{inner}`");
        }
        // The right name in the wrong section counts as closer than most typos.
        let distance = |known: &&SettingKey| match key.distance(known) {
            distance if key.has_last_name_of(known) => (distance.min(3), distance),
            distance => (distance, distance),
        };
        let nearest = self.known.iter().min_by_key(distance).expect("the framework has settings");
        if distance(&nearest).0 > 3 && !self.known.iter().any(|known| known.is_in(&key.root())) {
            return format!("the program has not declared a section `{}`", key.root());
        }
        format!("the nearest is `{nearest}`")
    }
}

impl ValueKind {
    pub(crate) fn is_secret(self) -> bool {
        matches!(self, Self::Secret | Self::Connection)
    }

    /// Checks the rules that a configuration has beyond those of a variable.
    fn check(self, entry: &SourceEntry) -> Result<(), String> {
        if matches!(entry.value, Value::List(_)) && !matches!(self, Self::List | Self::Connection) {
            return Err("it must be one value, not a list".to_owned());
        }
        let text = entry.value.text();
        let text = trimmed(&text);
        match self {
            Self::Number(min, max)
                if !text.parse().is_ok_and(|number: u64| (min..=max).contains(&number)) =>
            {
                Err(format!("it must be a whole number from {min} to {max}"))
            }
            // The variables with short names also take seconds.
            Self::Time if !entry.is_alias && parse_duration(text).is_none() => Err(TIME.to_owned()),
            Self::Bytes if text.is_empty() => Err(BYTES.to_owned()),
            Self::Connection if text.is_empty() => {
                Err("it is blank: set it, or remove it".to_owned())
            }
            _ => Ok(()),
        }
    }
}

/// How a value is found and shown.
#[derive(Clone, Copy)]
pub(crate) struct LookupRules {
    pub(crate) is_secret: bool,
    /// True if `…_file` may name a file with the value.
    pub(crate) may_be_file: bool,
    /// True if a blank variable counts as a value.
    pub(crate) keeps_blank: bool,
}
