//! Finds the person whose id an operator has typed, for example in order to erase that person.
//!
//! The journal stores an id in an escaped form, and an id may have several parts. So the text `a/b` may stand for the
//! id `"a/b"` or for the id `("a", "b")`. This module tries each meaning, and returns the one that the journal knows.

use catga_vocabulary::{Fault, StreamName, person_record};

use crate::base::tenant_rules::TenantScope;
use crate::command::Commands;
use crate::command::people::{is_recorded, unknown_person};

/// Returns the stored id of the person whom `typed` means. `typed` is the id of the person, or the full name of the
/// person's stream.
///
/// # Errors
/// When there is no such person. Also when `typed` fits two people, as `a/b` fits both `"a/b"` and `("a", "b")`. This
/// function does not guess then, since an erasure cannot be undone.
pub(crate) async fn find_person(
    commands: &Commands,
    typed: &str,
    scope: &TenantScope,
) -> Result<String, Fault> {
    // Catch up first, so that this node knows all people who were added before the request.
    commands.node.current_journal().await?;

    // The three ways to read `typed`, in the order in which they are tried. Each gives a list of stream names.
    let prefix = person_record("");
    let as_id = StreamName::readings(prefix.category(), typed);
    let mut as_stream_name = Vec::new();
    if typed.starts_with(prefix.as_str()) {
        as_stream_name.push(StreamName::from_stored(typed));
    }
    let as_trimmed_id = StreamName::readings(prefix.category(), typed.trim());

    for streams in [as_id, as_stream_name, as_trimmed_id] {
        let mut recorded_ids = Vec::new();
        for stream in &streams {
            let id = &stream.as_str()[prefix.as_str().len()..];
            if is_recorded(commands, id, scope).await? {
                recorded_ids.push(id);
            }
        }
        match *recorded_ids {
            [] => {}
            [text, parts] if typed.contains('/') => {
                return Err(Fault::invalid(format!(
                    "`{typed}` is the id of two people, as one text and as several parts: write \
                     `{prefix}{text}` or `{prefix}{parts}`"
                ))
                .of_call());
            }
            // Usually one id matches. Without a slash, two can match only if `typed` contains an escape: `a%2Fb` may be
            // meant literally, or as the escaped form of `a/b`. The literal meaning comes first, and wins.
            [id, ..] => return Ok(id.to_owned()),
        }
    }
    Err(unknown_person(typed))
}
