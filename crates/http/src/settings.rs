//! Checks the settings of `http`, and names their origins in errors.

use std::fmt::Display;

use catga_host::Environment;
use catga_runtime::StartFault;

use crate::{AdminTokenError, ServeError, from_env, rates};

/// The errors in the settings of a server that do not depend on its routes.
#[doc(hidden)]
pub fn setting_faults(variables: &Environment) -> Vec<StartFault> {
    let read = [
        ("http.admin_token", from_env::admin_token(variables).err()),
        ("http.cors_origins", from_env::cors_origins(variables).err()),
        ("http.trusted_proxies", from_env::trusted_proxies(variables).err()),
        ("http.idle_timeout", from_env::idle_timeout(variables).err()),
    ];
    let invalid = read.into_iter().filter_map(|(option, error)| {
        let (value, why) = match error? {
            ServeError::Environment { value, expected, .. } if !value.is_empty() => {
                (format!("`{value}`"), expected.to_owned())
            }
            ServeError::AdminToken(error @ AdminTokenError::TooShort(_)) => {
                ("so short".to_owned(), error.to_string())
            }
            error => ("this value".to_owned(), error.to_string()),
        };
        let value = with_origins(value, variables, &[option]);
        Some(StartFault::BadOption { option, value, why })
    });
    invalid.chain(rates::contradictions(variables)).collect()
}

/// Appends the lines or the variables that set `paths`. A configuration has the origin of a setting under its path.
pub(crate) fn with_origins(
    text: impl Display,
    variables: &Environment,
    paths: &[&'static str],
) -> String {
    let mut origins: Vec<_> = paths.iter().filter_map(|path| variables.text(path).ok()?).collect();
    origins.dedup();
    match origins.is_empty() {
        true => text.to_string(),
        false => format!("{text} ({})", origins.join(", ")),
    }
}
