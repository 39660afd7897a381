use std::ffi::OsString;
use std::fmt;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use catga_host::{Environment, folded_name, visible_name};
use serde::de::DeserializeOwned;

use crate::entry::{SettingKey, SourceEntry, Value};
use crate::file::FileContents;
use crate::kind::one_variable;
use crate::reader::SettingReader;
use crate::setting::Loadable;
use crate::variables::{self, Variables};
use crate::{Config, ConfigError, Origin, SETTINGS, file, section};

/// The file that is read if it exists, in the working directory.
const DEFAULT_FILE: &str = "catga.toml";

/// The sections that enable authentication, each with its required settings.
const OF_CALLERS: [(&str, &str); 2] =
    [("http.tokens", "`issuer` and `audience`"), ("http.api_keys", "`file`")];

/// Reads a [`Config`]. The environment overrides the file, and the file overrides the values of the code.
#[derive(Clone, Default)]
#[must_use = "a loader reads nothing before `load`"]
pub struct Loader {
    values: Vec<SourceEntry>,
    sections: Vec<(SettingKey, CheckSection)>,
    file: Option<PathBuf>,
    text: Option<String>,
    /// None for the process environment.
    variables: Option<Vec<(String, OsString)>>,
    /// In upper case.
    own_variables: Vec<String>,
    allows_other_sections: bool,
}

type CheckSection = fn(&mut SettingReader<'_>, &SettingKey) -> Vec<String>;

impl Loader {
    /// Sets a setting, such as `limits.deadline`. The value has the same text form as in a variable.
    pub fn set(mut self, path: &str, value: impl fmt::Display) -> Self {
        let key = SettingKey::parse(path);
        let value = Value::Text(value.to_string());
        self.values.retain(|entry| entry.key != key);
        self.values.push(SourceEntry { key, value, origin: Origin::Code, is_alias: false });
        self
    }

    /// Declares a section of the program, such as `shop` or `modules.payments`, whose settings are the fields of `T`.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// use catga_config::{Config, Secret};
    ///
    /// #[derive(serde::Deserialize)]
    /// struct Shop {
    ///     bank_url: String,
    ///     bank_token: Secret,
    ///     reminder: Option<Duration>,
    /// }
    ///
    /// let config = Config::loader()
    ///     .section::<Shop>("shop")
    ///     .set("shop.bank_url", "https://bank.example")
    ///     .variables([("CATGA__SHOP__BANK_TOKEN", "t0ps3cret"), ("CATGA__SHOP__REMINDER", "48h")])
    ///     .load()?;
    /// let shop: Shop = config.section("shop")?;
    /// assert_eq!((shop.bank_token.expose(), shop.reminder), ("t0ps3cret", Some(Duration::from_hours(48))));
    /// # Ok::<(), catga_config::ConfigError>(())
    /// ```
    ///
    /// A blank variable counts as not set, but `""` in the file is a value. So reject an empty secret in the program.
    ///
    /// Fields may be structs, maps, lists and enums. `CATGA__SHOP__ZONES__0__NAME` sets a field of the first item of a
    /// list. Each field can be read from a file with `_file`. A key of a map becomes lower case if only a variable sets
    /// it.
    ///
    /// With serde's `flatten`, `tag` or `untagged`, spell the names of fields exactly. `_file` has no effect there. In
    /// an untagged enum, variables are strings.
    pub fn section<T: DeserializeOwned>(mut self, path: &str) -> Self {
        let check: CheckSection = section::check::<T>;
        self.sections.push((SettingKey::parse(path), check));
        self
    }

    /// Declares variables that the program reads itself. The configuration ignores them, even if they name a setting.
    /// Case does not count, and a `*` at the end matches any rest.
    ///
    /// ```
    /// let loader = catga_config::Config::loader().own_variables(["REDIS__*", "HTTP__TIMEOUT"]);
    /// assert!(loader.variables([("REDIS__URL", "redis://cache")]).load().is_ok());
    /// ```
    pub fn own_variables(mut self, names: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        self.own_variables.extend(names.into_iter().map(|name| name.as_ref().to_uppercase()));
        self
    }

    /// Reads this file, which must exist, in place of `catga.toml`. `CATGA_CONFIG` overrides it.
    pub fn file(self, path: impl Into<PathBuf>) -> Self {
        Self { file: Some(path.into()), ..self }
    }

    /// Reads this TOML in place of any file, such as in a test.
    pub fn text(self, toml: impl Into<String>) -> Self {
        Self { text: Some(toml.into()), ..self }
    }

    /// Reads these variables in place of those of the process, such as in a test.
    pub fn variables<N: Into<String>, V: Into<OsString>>(
        self,
        variables: impl IntoIterator<Item = (N, V)>,
    ) -> Self {
        let variables = variables.into_iter().map(|(name, value)| (name.into(), value.into()));
        Self { variables: Some(variables.collect()), ..self }
    }

    /// Accepts sections that are not declared, and lists them without their values. It is for tools that do not know
    /// the program.
    pub fn allow_other_sections(self) -> Self {
        Self { allows_other_sections: true, ..self }
    }

    /// Forgets the declared sections, for a command that does not need their values.
    #[doc(hidden)]
    pub fn without_sections(self) -> Self {
        Self { sections: Vec::new(), ..self.allow_other_sections() }
    }

    /// Reads and checks all sources.
    ///
    /// # Errors
    /// When a file cannot be read, a name is unknown, a value is invalid, or one source gives a setting two values.
    /// All errors are reported together, unless the TOML file cannot be read or parsed.
    pub fn load(&self) -> Result<Config, ConfigError> {
        let mut effective = self.variables.clone().unwrap_or_else(of_process);
        effective.retain(|(name, _)| !self.is_own_variable(name));
        let variables: Variables = effective.iter().cloned().collect();
        let own: Vec<_> = self.sections.iter().map(|(key, _)| key.clone()).collect();
        let paths = SETTINGS.all().into_iter().filter(|setting| setting.path().contains('.'));
        let sections: Vec<_> = paths
            .map(|setting| SettingKey::parse(setting.path()).root())
            .chain(own.clone())
            .collect();

        // Fails early: without the file, all its values would be reported as missing.
        let (file, FileContents { mut entries, empty_tables }) = self
            .read_file(&Environment::from_iter(effective.clone()))
            .map_err(|fault| ConfigError { faults: vec![fault] })?;
        let mut faults = Vec::new();
        entries.extend(self.values.iter().cloned());
        entries.extend(variables::entries(&variables, &sections, &mut faults));
        faults.extend(empty_sections_of_callers(&empty_tables, &entries));
        faults.extend(variables::misspellings_of_config(&variables));
        faults.extend(variables::misspellings_of_hold(&variables));
        let mut warnings = Vec::from_iter(ignored_tables(&empty_tables, &entries, &own));
        if file.is_none() && self.text.is_none() {
            warnings.extend(misnamed_file(Path::new("")));
        }

        let mut reader = SettingReader { faults, ..SettingReader::new(&entries) };
        let mut framework = SETTINGS.clone();
        framework.load(&mut |setting| load_setting(setting, &mut reader, &mut effective));
        for (key, check) in &self.sections {
            warnings.extend(check(&mut reader, key));
        }
        let misspellings = variables::misspellings_of_settings(&variables, &entries, &reader.known);
        reader.faults.extend(misspellings);
        reader.reject_unknown(self.allows_other_sections.then_some(sections.as_slice()));
        let SettingReader { listing, faults, .. } = reader;
        if !faults.is_empty() {
            return Err(ConfigError { faults });
        }
        let framework = Arc::new(framework);
        let variables = Environment::from_iter(effective);
        Ok(Config { file, entries, sections: own, framework, variables, listing, warnings })
    }

    /// True if the program declares the nested variable `name` or its section, or if `name` is at most one typo away
    /// from a setting, as `Journal__Inn` is.
    #[doc(hidden)]
    pub fn recognizes(&self, name: &str) -> bool {
        let key = SettingKey::parse(&visible_name(name).to_lowercase().replace("__", "."));
        let folded = folded_name(name);
        let is_near =
            |path: &str| variables::is_within(1, &folded, &folded_name(path).replace('.', ""));
        self.is_own_variable(name)
            || self.sections.iter().any(|(section, _)| key.is_in(section))
            || SETTINGS.all().iter().any(|setting| is_near(setting.path()))
    }

    fn is_own_variable(&self, name: &str) -> bool {
        self.own_variables.iter().any(|own| {
            let name = visible_name(name).to_uppercase();
            own.strip_suffix('*').map_or(name == *own, |start| name.starts_with(start))
        })
    }

    fn read_file(
        &self,
        variables: &Environment,
    ) -> Result<(Option<PathBuf>, FileContents), String> {
        if let Some(text) = &self.text {
            return Ok((None, file::parse(DEFAULT_FILE.as_ref(), text)?));
        }
        // An error, because the intended file may configure authentication.
        if variables.contains("CATGA_CONFIG") && !variables.is_set("CATGA_CONFIG") {
            return Err("CATGA_CONFIG is blank; name the file of settings, or unset it".to_owned());
        }
        let named = variables.path("CATGA_CONFIG");
        let named = named.map_err(|error| error.to_string())?.or_else(|| self.file.clone());
        let path = named.clone().unwrap_or_else(|| DEFAULT_FILE.into());
        match file::read(&path) {
            Ok(text) => file::parse(&path, &text).map(|contents| (Some(path), contents)),
            Err(error) if error.kind() == ErrorKind::NotFound && named.is_none() => {
                Ok((None, FileContents::default()))
            }
            Err(error) => Err(format!("cannot read {}: {error}", path.display())),
        }
    }
}

/// Gives `setting` the value of the highest source, and leaves only that value in `variables`.
fn load_setting(
    setting: &mut dyn Loadable,
    reader: &mut SettingReader<'_>,
    variables: &mut Vec<(String, OsString)>,
) {
    // The origin is stored under the path. A path without a dot could collide with a variable of the program.
    let name = setting.variable();
    let path = Some(setting.path()).filter(|path| path.contains('.'));
    variables.retain(|(other, _)| other != name && Some(other.as_str()) != path);
    let Some(found) = reader.setting(setting.declaration) else { return };
    let text = found.entry.value.text();
    let origin = &found.entry.origin;
    if let Some(expected) = setting.set(&one_variable(name, &text), origin.clone()) {
        reader.invalid(&found, expected);
    }
    variables.push((name.to_owned(), text.into()));
    if let Some(path) = path {
        variables.push((path.to_owned(), origin.to_string().into()));
    }
}

/// Returns an error for each authentication table that is empty in the file and that no other source fills.
fn empty_sections_of_callers(
    empty_tables: &[(SettingKey, Origin)],
    entries: &[SourceEntry],
) -> Vec<String> {
    let fault = |(path, needed): (&str, &str)| {
        let section = SettingKey::parse(path);
        let (_, origin) = empty_tables.iter().find(|(key, _)| key.is_in(&section))?;
        let is_set =
            entries.iter().any(|entry| entry.key.is_in(&section) && !entry.is_blank_variable());
        (!is_set).then(|| {
            format!(
                "{origin}: `{path}` is empty, and the server would run without this protection; set {needed}, or \
                 remove the table"
            )
        })
    };
    OF_CALLERS.into_iter().filter_map(fault).collect()
}

/// Returns a warning for each empty table within `sections` that no other source fills. It looks like an entry of a map,
/// an item of a list or a `Some`, and is none.
fn ignored_tables(
    empty_tables: &[(SettingKey, Origin)],
    entries: &[SourceEntry],
    sections: &[SettingKey],
) -> Vec<String> {
    let is_ignored = |(key, _): &&(SettingKey, Origin)| {
        sections.iter().any(|section| key.is_in(section) && key != section)
            && !entries.iter().any(|entry| entry.key.is_in(key) && !entry.is_blank_variable())
    };
    let warning = |(key, origin): &(SettingKey, Origin)| {
        format!(
            "{origin}: `{key}` is empty, so it counts as not set; set one of its values, or remove the table"
        )
    };
    empty_tables.iter().filter(is_ignored).map(warning).collect()
}

/// Returns a warning if `dir` has a file that was probably meant to be `catga.toml`.
pub(crate) fn misnamed_file(dir: &Path) -> Option<String> {
    let names = ["catga.toml.txt", "Catga.toml", "catga.tml", "catga.yaml", "catga.yml"];
    let name = names.into_iter().find(|name| dir.join(name).exists())?;
    Some(format!("the file {name} is not read; settings are in TOML, in {DEFAULT_FILE}"))
}

fn of_process() -> Vec<(String, OsString)> {
    std::env::vars_os().map(|(name, value)| (name.to_string_lossy().into_owned(), value)).collect()
}

catga_host::debug_fields!(Loader { file, .. });
