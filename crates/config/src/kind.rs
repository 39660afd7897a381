//! The types of the settings of the framework.

use std::time::Duration;

use catga_host::{Environment, VariableError};

use crate::entry::{SourceEntry, Value, trimmed};

pub(crate) const TIME: &str = "it must be a time with a unit, such as 500ms, 5s or 2m";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ValueKind {
    Text,
    Path,
    List,
    /// A whole number with this minimum and maximum.
    Number(u64, u64),
    Bytes,
    Time,
    IpAddress,
    /// A secret. A blank value is an error.
    Secret,
    /// Addresses of servers, which may contain passwords.
    Connection,
    /// Any text. The component logs an invalid value, and the node still starts.
    Unchecked,
}

/// The name under which a single value is checked.
const NAME: &str = "BIND";

impl ValueKind {
    pub(crate) fn is_secret(self) -> bool {
        matches!(self, Self::Secret | Self::Connection)
    }

    /// Validates a value. All sources follow the rules for variables.
    pub(crate) fn check(self, entry: &SourceEntry) -> Result<(), String> {
        if matches!(entry.value, Value::List(_)) && !matches!(self, Self::List | Self::Connection) {
            return Err("it must be one value, not a list".to_owned());
        }
        let text = entry.value.text();
        let variable = Environment::from_iter([(NAME, &text)]);
        let why = |error: VariableError| error.expected.to_owned();
        let expect = |is_valid: bool, why: &str| is_valid.then_some(()).ok_or_else(|| why.into());
        match self {
            Self::Unchecked => Ok(()),
            Self::Text | Self::List => variable.text(NAME).map(drop).map_err(why),
            Self::Path => variable.path(NAME).map(drop).map_err(why),
            Self::Secret => variable.shared_secret(NAME).map(drop).map_err(why),
            Self::Connection => variable.secret(NAME).map(drop).map_err(why),
            Self::IpAddress => variable.bind().map(drop).map_err(why),
            Self::Number(min, max) => expect(
                trimmed(&text).parse().is_ok_and(|number: u64| (min..=max).contains(&number)),
                &format!("it must be a whole number from {min} to {max}"),
            ),
            Self::Bytes => expect(
                parse_bytes(&text).is_some(),
                "it must be a number of bytes, such as 4096, 64KiB or 32MiB",
            ),
            // The variables with short names also take seconds.
            Self::Time if entry.is_alias => variable.duration(NAME, TIME).map(drop).map_err(why),
            Self::Time => expect(parse_duration(&text).is_some(), TIME),
        }
    }
}

/// Parses a duration with units, such as `500ms` or `1m 30s`. A bare number other than 0 returns None.
pub fn parse_duration(text: &str) -> Option<Duration> {
    let time = Environment::from_iter([(NAME, text)]).duration(NAME, TIME).ok()??;
    (time.is_zero() || text.contains(char::is_alphabetic)).then_some(time)
}

/// Parses a number of bytes, such as `4096`, `64KiB` or `10 MB`.
pub fn parse_bytes(text: &str) -> Option<usize> {
    let text = trimmed(text);
    let (number, unit) =
        text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
    let factor = match unit.trim().to_ascii_lowercase().as_str() {
        "" | "b" => 1,
        "kb" => 1_000,
        "mb" => 1_000_000,
        "gb" => 1_000_000_000,
        "kib" | "ki" => 1 << 10,
        "mib" | "mi" => 1 << 20,
        "gib" | "gi" => 1 << 30,
        _ => return None,
    };
    number.parse::<usize>().ok()?.checked_mul(factor)
}
