//! Finds settings that an operator has given and the program has not read, so that a server does not run open by mistake.

use std::env;
use std::path::Path;

use catga_host::Environment;
use catga_runtime::Node;

use crate::ServeError;

/// The sections of the settings of callers, without separators.
const OF_CALLERS: [&str; 2] = ["httptokens", "httpapikeys"];

/// For a server without callers: fails if a variable was meant to set them, and warns of an unread file.
pub(super) fn check(node: &Node) -> Result<(), ServeError> {
    let mut names = env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    if let Some(name) = names.find(|name| sets_callers(name)) {
        return Err(match Environment::of_process().is_set(&name) {
            true => ServeError::CallersNotConfigured(name),
            false => ServeError::BlankVariable(name),
        });
    }
    let has_file = env::var_os("CATGA_CONFIG").is_some() || Path::new("catga.toml").exists();
    if has_file && node.configured_variables().is_none() {
        tracing::warn!(
            "the server does not apply catga.toml or CATGA_CONFIG, so it ignores their tokens, API keys, HTTPS and \
             rates: add `.config(&Config::load()?)` to the builder of the node"
        );
    }
    Ok(())
}

/// Ignores the case and the separators of words. A name without `CATGA` must begin with `HTTP__`, since other programs
/// have variables that begin with `HTTP_`.
fn sets_callers(name: &str) -> bool {
    let (name, mut path) = (name.to_ascii_lowercase(), String::new());
    (name.starts_with("catga") || name.starts_with("http__"))
        && name.split(['_', '-']).any(|word| {
            path.push_str(word);
            OF_CALLERS.contains(&path.strip_prefix("catga").unwrap_or(&path))
        })
}
