//! Finds the person whom an operator means.

use catga_core::{Fault, StreamName, person_record};

use crate::command::Commands;
use crate::command::people::{is_recorded, no_data};

/// Returns the stored id of the person whose id is `typed`, or whose stream has that name.
///
/// # Errors
/// When there is no such person. Also when `a/b` is the id of one person and `("a", "b")` that of another one: an
/// erasure cannot be undone.
pub(crate) async fn find_person(commands: &Commands, typed: &str) -> Result<String, Fault> {
    commands.node.current_journal().await?;
    let prefix = person_record("");
    let readings = |id| StreamName::readings(prefix.category(), id);
    let named = typed.starts_with(prefix.as_str()).then(|| StreamName::from_stored(typed));
    for names in [readings(typed), Vec::from_iter(named), readings(typed.trim())] {
        let mut ids = Vec::new();
        for id in names.iter().map(|name| &name.as_str()[prefix.as_str().len()..]) {
            if is_recorded(commands, id).await? {
                ids.push(id);
            }
        }
        match *ids {
            [] => {}
            [text, parts] if typed.contains('/') => {
                return Err(Fault::invalid(format!(
                    "`{typed}` is the id of two people, as one text and as several parts: write \
                     `{prefix}{text}` or `{prefix}{parts}`"
                ))
                .of_call());
            }
            [id, ..] => return Ok(id.to_owned()),
        }
    }
    Err(no_data(typed))
}
