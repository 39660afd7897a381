//! Names the origins of settings in errors.

use std::fmt::Display;

use catga_host::Environment;

/// Appends the file lines or variables that set `paths`. `variables` stores each origin under the setting's path.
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
