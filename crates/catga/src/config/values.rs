use std::str::FromStr;
use std::time::Duration;

use catga_config::{Config, parse_bytes, parse_duration};
use catga_host::Environment;

/// Reads the settings of the framework by their paths. The loader has checked their types.
#[derive(Clone, Copy)]
pub(crate) struct SettingValues<'a>(pub(super) &'a Config);

impl<'a> SettingValues<'a> {
    pub(crate) fn variables(self) -> &'a Environment {
        self.0.variables()
    }

    pub(crate) fn is_set(self, path: &str) -> bool {
        self.variables().is_set(variable(path))
    }

    pub(crate) fn text(self, path: &str) -> Option<String> {
        self.variables().text(variable(path)).ok()?
    }

    pub(crate) fn number<T: FromStr>(self, path: &str) -> Option<T> {
        self.text(path)?.parse().ok()
    }

    pub(crate) fn bytes(self, path: &str) -> Option<usize> {
        parse_bytes(&self.text(path)?)
    }

    pub(crate) fn time(self, path: &str) -> Option<Duration> {
        parse_duration(&self.text(path)?)
    }

    /// The paths of the settings that are set explicitly.
    pub(super) fn given(self) -> impl Iterator<Item = &'a str> {
        self.0.settings().iter().filter(|it| it.origin.is_some()).map(|it| it.path.as_str())
    }
}

fn variable(path: &str) -> &'static str {
    Config::variable_of(path).expect("the framework has this setting")
}
