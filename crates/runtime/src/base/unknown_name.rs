//! Refuses a filter by a name that means nothing. Its empty result would look like an all-clear.

use catga_vocabulary::Fault;

/// The most names that a refusal suggests.
const SUGGESTED_MAX: usize = 5;

/// Fails unless `name` is among the `known` names of a `what`, such as a command.
///
/// Call it only after a search has found nothing, since another release may have stored work under that name.
pub(crate) fn check_known(
    what: &str,
    name: &str,
    known: impl Iterator<Item = impl AsRef<str>>,
) -> Result<(), Fault> {
    let mut others = Vec::new();
    for candidate in known {
        if candidate.as_ref() == name {
            return Ok(());
        }
        others.push(candidate.as_ref().to_owned());
    }

    // Suggest the names of which `name` is a part, or else all, if they are few.
    let part = name.to_lowercase();
    let has_part = |other: &String| other.to_lowercase().contains(&part);
    if others.len() > SUGGESTED_MAX || others.iter().any(has_part) {
        others.retain(has_part);
        others.truncate(SUGGESTED_MAX);
    }
    let mut message = format!("this node has no {what} `{name}`");
    if !others.is_empty() {
        message += &format!(", but {}", others.join(", "));
    }
    Err(Fault::invalid(message))
}
