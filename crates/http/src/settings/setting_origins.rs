//! Names the origins of settings in errors.

use std::fmt::Display;

use catga_host::Environment;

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
