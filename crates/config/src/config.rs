use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use catga_host::{Environment, trimmed};
use serde::de::DeserializeOwned;

use crate::entry::{SettingKey, SourceEntry};
use crate::reader::SettingReader;
use crate::{ConfigError, ListedSetting, Loader, Origin, SETTINGS, Settings, section};

/// The checked settings of a process.
///
/// ```
/// use catga_config::Config;
///
/// #[derive(serde::Deserialize)]
/// struct Shop { currency: String }
///
/// let config = Config::loader()
///     .section::<Shop>("shop")
///     .text("[shop]\ncurrency = 'EUR'")
///     .variables([("CATGA__SHOP__CURRENCY", "CHF")])
///     .load()?;
/// assert_eq!(config.section::<Shop>("shop")?.currency, "CHF");
/// # Ok::<(), catga_config::ConfigError>(())
/// ```
#[derive(Clone)]
pub struct Config {
    pub(crate) file: Option<PathBuf>,
    pub(crate) entries: Vec<SourceEntry>,
    pub(crate) sections: Vec<SettingKey>,
    pub(crate) framework: Arc<Settings>,
    pub(crate) variables: Environment,
    pub(crate) listing: Vec<ListedSetting>,
    pub(crate) warnings: Vec<String>,
}

impl Config {
    /// Reads `catga.toml`, or the file in `CATGA_CONFIG`, and the environment of the process.
    ///
    /// # Errors
    /// As for [`Loader::load`].
    pub fn load() -> Result<Self, ConfigError> {
        Self::loader().load()
    }

    /// Returns a loader, for a program that has sections or values of its own.
    pub fn loader() -> Loader {
        Loader::default()
    }

    /// Deserializes a section that was [declared](Loader::section).
    ///
    /// # Errors
    /// When the section was not declared, or its values do not deserialize as `T`.
    pub fn section<T: DeserializeOwned>(&self, path: &str) -> Result<T, ConfigError> {
        let key = SettingKey::parse(path);
        if !self.sections.contains(&key) {
            let fault = format!(
                "the section `{path}` is not declared; add `.section::<…>(\"{path}\")` to `Config::loader()`"
            );
            return Err(ConfigError { faults: vec![fault] });
        }
        let mut reader = SettingReader::new(&self.entries);
        let value = section::read(&mut reader, &key);
        match value {
            Some(value) if reader.faults.is_empty() => Ok(value),
            _ => Err(ConfigError { faults: reader.faults }),
        }
    }

    /// The settings of the framework, in typed sections.
    pub fn framework(&self) -> &Arc<Settings> {
        &self.framework
    }

    /// Returns the environment with each framework setting stored under its variable name, for functions such as
    /// `Postgres::from_variables`. The origin of each setting is stored under its path, for error messages.
    pub fn variables(&self) -> &Environment {
        &self.variables
    }

    /// Where a setting is blank, if no source gives it a value. Such a setting counts as not set.
    pub fn blank_origin(&self, path: &str) -> Option<&Origin> {
        if Self::variable_of(path).is_some_and(|name| self.variables.is_set(name)) {
            return None;
        }
        let key = SettingKey::parse(path);
        let mut given = self.entries.iter().filter(|entry| entry.key == key);
        given.find(|entry| trimmed(&entry.value.text()).is_empty()).map(|entry| &entry.origin)
    }

    /// The name of the variable of a setting of the framework, such as `PORT` for `http.port`.
    pub fn variable_of(path: &str) -> Option<&'static str> {
        SETTINGS
            .all()
            .into_iter()
            .find(|setting| setting.path() == path)
            .map(|setting| setting.variable())
    }

    /// All settings of the framework, and then the values in the sections of the program.
    pub fn settings(&self) -> &[ListedSetting] {
        &self.listing
    }

    /// Probable mistakes that are not errors, such as a value that a section of the program ignores. A node logs them at
    /// startup.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// The file that was read, if there is one.
    pub fn file(&self) -> Option<&Path> {
        self.file.as_deref()
    }
}

impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let set = self.listing.iter().filter(|setting| setting.origin.is_some());
        f.debug_map().entries(set.map(|setting| (&setting.path, &setting.value))).finish()
    }
}
