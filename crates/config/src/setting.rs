//! A setting of the framework, with its value and origin.

use std::fmt;
use std::ops::Deref;
use std::time::Duration;

use catga_host::{Environment, VariableError};

use crate::Origin;
use crate::kind::{Declaration, Parse, ValueKind, one_variable, parse_age};

/// A setting with its parsed value.
///
/// The values of a `Config` are valid. A setting that was read from variables keeps the error of an invalid one until
/// it is used, so a variable that a component does not use cannot fail it.
#[derive(Clone)]
pub struct Setting<T> {
    any: AnySetting,
    parse: Parse<T>,
    built_in: Option<T>,
    value: Result<Option<T>, VariableError>,
    age: Option<Duration>,
}

/// A setting without its value.
#[derive(Clone)]
pub struct AnySetting {
    pub(crate) declaration: &'static Declaration,
    origin: Option<Origin>,
    is_set: bool,
}

/// A setting of any type, so that each source is compiled once.
pub(crate) trait Loadable: Deref<Target = AnySetting> {
    /// Parses the variable of this setting. Returns what is wrong with it, if it is invalid.
    fn set(&mut self, variables: &Environment, origin: Origin) -> Option<&'static str>;
}

/// Gives `setting` the value of its variable, if there is one.
pub(crate) fn load_variable(setting: &mut dyn Loadable, variables: &Environment) {
    let name = setting.variable();
    if variables.contains(name) {
        let origin = Origin::stored(variables, setting.path());
        setting.set(variables, origin.unwrap_or_else(|| Origin::Variable(name.into())));
    }
}

impl<T> Loadable for Setting<T> {
    fn set(&mut self, variables: &Environment, origin: Origin) -> Option<&'static str> {
        self.any.origin = Some(origin);
        self.any.is_set = variables.is_set(self.variable());
        self.value = if self.declaration.is_protection && !self.is_set {
            Err(self.error("it is blank, so its protection would be off: set it, or remove it"))
        } else {
            (self.parse)(variables, self.variable())
        };
        if self.declaration.kind == ValueKind::NumberOrAge {
            let text = variables.text(self.variable()).unwrap_or_default();
            self.age = text.and_then(|text| parse_age(&text));
        }
        if let Err(error) = &self.value { Some(error.expected) } else { None }
    }
}

impl<T: Clone> Setting<T> {
    pub(crate) fn unset(declaration: &'static Declaration, parse: Parse<T>) -> Self {
        let default = one_variable(declaration.variable, declaration.default);
        let built_in = parse(&default, declaration.variable).unwrap_or(None);
        let any = AnySetting { declaration, origin: None, is_set: false };
        Self { any, parse, built_in, value: Ok(None), age: None }
    }

    /// The value; none if no source sets it.
    ///
    /// # Errors
    /// When its variable is invalid.
    pub fn get(&self) -> Result<Option<T>, VariableError> {
        self.value.clone()
    }

    /// The age that a source gives in place of a number, such as `30d` for `backup.keep`. [`get`](Self::get) then
    /// returns none.
    pub fn age(&self) -> Option<Duration> {
        self.age
    }

    /// The value, or else the declared default.
    ///
    /// # Errors
    /// As for [`get`](Self::get).
    pub fn or_built_in(&self) -> Result<T, VariableError> {
        Ok(self.get()?.unwrap_or_else(|| self.built_in()))
    }

    /// Overwrites `option` if the setting has a value. `option` may be a `T` or an `Option<T>`.
    ///
    /// # Errors
    /// As for [`get`](Self::get).
    pub fn assign(&self, option: &mut impl From<T>) -> Result<(), VariableError> {
        if let Some(value) = self.get()? {
            *option = value.into();
        }
        Ok(())
    }

    /// The declared default.
    ///
    /// # Panics
    /// If the setting declares none of its type.
    pub fn built_in(&self) -> T {
        self.built_in.clone().expect("the setting has a default")
    }
}

impl AnySetting {
    /// Its path, such as `http.port`.
    pub fn path(&self) -> &'static str {
        self.declaration.path
    }

    /// Its name in `Config::variables`, such as `PORT`.
    pub fn variable(&self) -> &'static str {
        self.declaration.variable
    }

    /// The source that sets it, also to a blank value.
    pub fn origin(&self) -> Option<&Origin> {
        self.origin.as_ref()
    }

    /// True if a source gives it a value that is not blank.
    pub fn is_set(&self) -> bool {
        self.is_set
    }

    /// An error that names its variable, and no value.
    pub fn error(&self, expected: &'static str) -> VariableError {
        VariableError { name: self.variable(), value: String::new(), expected }
    }
}

/// Appends the file lines or variables that set `settings` to the text of an error.
pub fn with_origins(text: impl fmt::Display, settings: &[&AnySetting]) -> String {
    let mut origins: Vec<_> =
        settings.iter().filter_map(|setting| setting.origin()).map(Origin::to_string).collect();
    origins.dedup();
    if origins.is_empty() { text.to_string() } else { format!("{text} ({})", origins.join(", ")) }
}

impl<T> Deref for Setting<T> {
    type Target = AnySetting;

    fn deref(&self) -> &AnySetting {
        &self.any
    }
}

impl fmt::Debug for AnySetting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.origin.fmt(f)
    }
}

impl<T> fmt::Debug for Setting<T> {
    /// Omits the value, which may be a secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.any.fmt(f)
    }
}
