//! Detects settings that the program has not read, so that a server does not run unauthenticated, or on other data, by
//! mistake.

use std::env;
use std::path::Path;

use catga_config::{AnySetting, SETTINGS};
use catga_host::{Environment, folded_name, visible_name};
use catga_runtime::Node;

use crate::ServeError;

/// The sections that configure callers. Each has its name without separators, its variable name, and an example
/// setting.
const OF_CALLERS: [(&str, &str, &str); 2] =
    [("httptokens", "TOKENS", "ISSUER"), ("httpapikeys", "API_KEYS", "FILE")];

/// Fails if a setting was given, and has no effect on `node` or its routes.
pub(super) fn check(node: &Node, knows_callers: bool) -> Result<(), ServeError> {
    if !knows_callers {
        check_without_callers(node)?;
    }
    check_without_config(node)
}

/// For a server without callers: fails if a variable was meant to configure them.
fn check_without_callers(node: &Node) -> Result<(), ServeError> {
    let is_configured = node.configured_settings().is_some();
    let meant = names().find_map(|name| Some((setting_of_callers(visible_name(&name))?, name)));
    if let Some((meant, name)) = meant {
        return Err(if visible_name(&name) != name {
            ServeError::InvisibleInVariable(name)
        } else if !Environment::of_process().is_set(&name) {
            ServeError::BlankVariable(name)
        } else if is_configured && meant != name {
            ServeError::MisspelledVariable { name, meant }
        } else {
            ServeError::CallersNotConfigured(name)
        });
    }
    // Only a warning, since such a variable may belong to the program.
    for (name, meant) in names().filter_map(|name| {
        let meant = setting_of_callers(&format!("catga_{}", visible_name(&name)))?;
        (meant.ends_with("__ISSUER") || meant.ends_with("__FILE")).then_some((name, meant))
    }) {
        tracing::warn!(
            "the variable {name} has no effect, and the server admits all clients: is it {meant}?"
        );
    }
    Ok(())
}

/// Warns of variable names with invisible characters, such as a byte-order mark before `ADMIN_TOKEN`.
pub(super) fn warn_of_invisible_characters() {
    for name in names().filter(|name| visible_name(name) != name) {
        tracing::warn!(
            "the variable \"{}\" has no effect: remove the byte-order mark or the blanks from its name",
            name.escape_default()
        );
    }
}

/// Fails if the node has no configuration, and a setting was given that only a configuration applies.
fn check_without_config(node: &Node) -> Result<(), ServeError> {
    if node.configured_settings().is_some() {
        return Ok(());
    }
    let mut unread = Vec::new();
    if Path::new("catga.toml").exists() {
        unread.push("catga.toml".to_owned());
    }
    unread.extend(names().filter(|name| visible_name(name) == "CATGA_CONFIG"));

    let settings = SETTINGS.read(&Environment::of_process());
    if !settings.backup.dir.is_set()
        && node.scheduled_backups().is_none()
        && let Some(name) =
            names().find(|name| name != "BACKUP_DIR" && folded_name(name) == "backupdir")
        && !name.contains("__")
    {
        return Err(ServeError::MisspelledBackupDir(name));
    }
    if let Ok(Some(given)) = settings.node.data_dir.get()
        && !has_data_in(node, &given)
    {
        unread.push("DATA_DIR".to_owned());
    }
    if settings.cluster.members.is_set() && !node.has_peers() {
        unread.push("CLUSTER_MEMBERS".to_owned());
    }
    for (name, setting) in names().filter_map(nested_setting) {
        let is_unread = if setting.path() == SETTINGS.journal.r#in.path() {
            matches!(node.cluster().status().guarantees.log, "raft" | "memory")
        } else {
            // Functions such as `NatsOptions::from_env` read the variables that have a name of their own.
            name != setting.variable() || name.starts_with("CATGA__")
        };
        if is_unread {
            unread.push(name);
        }
    }
    if unread.is_empty() {
        return Ok(());
    }
    Err(ServeError::UnreadSettings { names: unread, data_dir: node.data_dir().map(Path::to_owned) })
}

/// True if the data directory of `node` is `given`, or lies in it: the program has read the variable itself.
fn has_data_in(node: &Node, given: &Path) -> bool {
    let real = |dir: &Path| dir.canonicalize().unwrap_or_else(|_| dir.to_owned());
    node.data_dir().is_some_and(|dir| dir.starts_with(given) || real(dir).starts_with(real(given)))
}

/// Returns `name` with the setting to which a configuration would give its value, if it has a form like `Http__Port`.
fn nested_setting(name: String) -> Option<(String, &'static AnySetting)> {
    let is_set = name.contains("__") && Environment::of_process().is_set(&name);
    let folded = is_set.then(|| folded_name(&name))?;
    let path = folded.strip_prefix("catga").unwrap_or(&folded);
    let setting = SETTINGS
        .all()
        .into_iter()
        .find(|setting| setting.path().replace(['.', '_'], "") == path)?;
    Some((name, setting))
}

fn names() -> impl Iterator<Item = String> {
    env::vars_os().map(|(name, _)| name.to_string_lossy().into_owned())
}

/// Returns the caller setting that `name` resembles, ignoring case and word separators. A name without `CATGA` must
/// begin with `HTTP__`, since other programs use variables that begin with `HTTP_`.
fn setting_of_callers(name: &str) -> Option<String> {
    let name = name.to_ascii_lowercase();
    let mut path = String::new();
    if !name.starts_with("catga") && !name.starts_with("http__") {
        return None;
    }
    let folded = folded_name(&name);
    match folded.strip_prefix("catga").unwrap_or(&folded) {
        "httpapikeysfile" => return Some("CATGA__HTTP__API_KEYS__FILE".to_owned()),
        "httptokensissuer" => return Some("CATGA__HTTP__TOKENS__ISSUER".to_owned()),
        _ => {}
    }
    let mut words = name.split(['_', '-']).filter(|word| !word.is_empty());
    let (_, section, example) = words.find_map(|word| {
        path.push_str(word);
        let path = path.strip_prefix("catga").unwrap_or(&path);
        OF_CALLERS.into_iter().find(|(folded, ..)| *folded == path)
    })?;
    let setting = words.collect::<Vec<_>>().join("_").to_ascii_uppercase();
    Some(format!("CATGA__HTTP__{section}__{}", if setting.is_empty() { example } else { &setting }))
}
