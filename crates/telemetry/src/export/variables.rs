//! Reads variables by the rules of OpenTelemetry: an empty one is not set, and an invalid one is reported and ignored
//! (<https://opentelemetry.io/docs/specs/otel/configuration/sdk-environment-variables/>).

use std::fmt::Display;
use std::time::Duration;

use catga_host::Environment;

pub(super) struct Variables<'a> {
    pub(super) environment: &'a Environment,
    warnings: &'a mut Vec<String>,
}

impl<'a> Variables<'a> {
    pub(super) fn new(environment: &'a Environment, warnings: &'a mut Vec<String>) -> Self {
        Self { environment, warnings }
    }

    pub(super) fn ignore(&mut self, name: &str, why: impl Display) {
        self.warnings.push(format!("ignoring {name}: {why}"));
    }

    /// `specific` if it is set, else `general`.
    pub(super) fn either(&self, [specific, general]: [&'static str; 2]) -> &'static str {
        if self.environment.is_set(specific) { specific } else { general }
    }

    pub(super) fn text(&mut self, name: &'static str) -> Option<String> {
        self.environment.text(name).map_err(|error| self.ignore(name, error)).ok()?
    }

    /// The text in lower case.
    pub(super) fn word(&mut self, name: &'static str) -> Option<String> {
        self.text(name).map(|text| text.to_ascii_lowercase())
    }

    /// A text that no error contains.
    pub(super) fn secret(&self, name: &'static str) -> Result<Option<String>, String> {
        if !self.environment.is_set(name) {
            return Ok(None);
        }
        self.environment.secret(name).map_err(|error| error.to_string())
    }

    /// One of `words`.
    pub(super) fn choice(
        &mut self,
        name: &'static str,
        words: &[&'static str],
    ) -> Option<&'static str> {
        let word = self.word(name)?;
        let found = words.iter().copied().find(|known| *known == word);
        if found.is_none() {
            self.ignore(name, format_args!("`{word}` is not {}", words.join(" or ")));
        }
        found
    }

    pub(super) fn is_true(&mut self, name: &'static str) -> bool {
        self.choice(name, &["true", "false"]) == Some("true")
    }

    pub(super) fn number(&mut self, name: &'static str, least: u32) -> Option<u32> {
        let text = self.text(name)?;
        let number = text.parse::<u64>().ok().map(|number| number.try_into().unwrap_or(u32::MAX));
        let number = number.filter(|number| *number >= least);
        if number.is_none() {
            self.ignore(name, format_args!("`{text}` is not a whole number from {least} on"));
        }
        number
    }

    /// A timeout in milliseconds, where 0 is the longest one.
    pub(super) fn timeout(&mut self, name: &'static str) -> Option<Duration> {
        let ms = self.number(name, 0)?;
        Some(Duration::from_millis(if ms == 0 { u32::MAX } else { ms }.into()))
    }
}
